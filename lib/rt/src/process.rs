//! This process's architecture, its limit of open files, and its resource usage from `/proc`.
use nix::sys::resource::{Resource, getrlimit, setrlimit};
use std::fs;

/// `OPEN_MAX` of macOS. Its hard limit of open files is infinite, which it refuses as a soft limit.
const OPEN_FILES_FALLBACK: u64 = 10_240;

/// Raises the limit of open files as far as the system allows. Servers with many clients need it.
pub fn raise_open_file_limit() {
    let Ok((soft, hard)) = getrlimit(Resource::RLIMIT_NOFILE) else { return };
    for wanted in [hard, OPEN_FILES_FALLBACK] {
        if wanted <= soft || setrlimit(Resource::RLIMIT_NOFILE, wanted, hard).is_ok() {
            return;
        }
    }
}

/// Returns how many files this process may open, or `None` if the system does not say.
#[must_use]
pub fn open_file_limit() -> Option<usize> {
    let (soft, _) = getrlimit(Resource::RLIMIT_NOFILE).ok()?;
    soft.try_into().ok()
}

/// This machine's architecture, as Go names it.
#[must_use]
pub fn architecture() -> &'static str {
    // It is a label of each Node, and a seed must give the same run on every machine.
    if crate::runtime::simulated() {
        return "amd64";
    }
    match std::env::consts::ARCH {
        "x86_64" => "amd64",
        "aarch64" => "arm64",
        other => other,
    }
}

/// USER_HZ: a hundred ticks a second on every Linux that Rust runs on.
const MICROS_PER_TICK: u64 = 10_000;
const TICKS_PER_SECOND: u64 = 100;

/// Resource usage of this process.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Usage {
    /// User and system time of all threads.
    pub cpu_micros: u64,
    /// Memory that is in RAM (`VmRSS`).
    pub resident_bytes: u64,
    /// The size of the address space.
    pub virtual_bytes: u64,
    /// Open file descriptors, including sockets.
    pub open_files: u64,
    /// Seconds since the Unix epoch.
    pub started: u64,
}

/// Returns the current usage, or `None` in a simulation or if `/proc` cannot be read.
#[must_use]
pub fn usage() -> Option<Usage> {
    if crate::runtime::simulated() {
        return None;
    }
    let stat = fs::read_to_string("/proc/self/stat").ok()?;
    let boot = fs::read_to_string("/proc/stat").ok()?;
    let boot = boot.lines().find_map(|line| line.strip_prefix("btime ")?.trim().parse().ok())?;
    let open_files = fs::read_dir("/proc/self/fd").ok()?.count() as u64;
    Some(Usage { open_files, ..read(&stat, &fs::read_to_string("/proc/self/status").ok()?, boot)? })
}

/// Parses proc(5) files. Fields of `stat` are counted after the process name, which is in
/// parentheses and may contain any character.
fn read(stat: &str, status: &str, boot: u64) -> Option<Usage> {
    let (_, rest) = stat.rsplit_once(')')?;
    let fields: Vec<u64> = rest.split_whitespace().map(|text| text.parse().unwrap_or(0)).collect();
    let field = |number: usize| fields.get(number - 3).copied();
    let kibibytes = |name: &str| -> Option<u64> {
        status
            .lines()
            .find_map(|line| line.strip_prefix(name)?.split_whitespace().next()?.parse().ok())
    };
    Some(Usage {
        cpu_micros: (field(14)? + field(15)?) * MICROS_PER_TICK,
        resident_bytes: kibibytes("VmRSS:")? * 1024,
        virtual_bytes: field(23)?,
        open_files: 0,
        started: boot + field(22)? / TICKS_PER_SECOND,
    })
}

#[cfg(test)]
mod tests {
    use super::{Usage, read, usage};

    #[test]
    fn usage_is_parsed_from_proc_files() {
        let stat =
            "7 (a) b) S 1 7 7 0 -1 4194560 1 0 0 0 150 50 0 0 20 0 4 0 12345 1000000 200 1 1 1";
        let found = read(stat, "Name:\tx\nVmRSS:\t     12 kB\n", 1000).expect("a reading");
        let wanted = Usage {
            cpu_micros: 2_000_000,
            resident_bytes: 12_288,
            virtual_bytes: 1_000_000,
            open_files: 0,
            started: 1123,
        };
        assert_eq!(found, wanted);
        assert_eq!(read("7 (a", "", 0), None);
    }

    #[test]
    fn usage_of_this_process_is_plausible() {
        let found = usage().expect("a reading");
        assert!(
            found.resident_bytes > 100_000 && found.open_files > 0 && found.started > 1_600_000_000,
            "{found:?}"
        );
    }
}
