//! Reads CPU and memory counters from the kernel: of a cgroup, of the processes of a session, and
//! of the machine. The formats are those of proc(5) and of the kernel's cgroup documentation.
//!
//! A container's memory is `memory.current`, or `memory.usage_in_bytes` in version 1, without the
//! inactive file cache. The machine's is `MemTotal` without `MemAvailable`. For plain processes it
//! is the sum of the resident sets in the container's session. So a shared page counts once for
//! each process, and a process that starts its own session is not counted.
use node::runtime::Counters;
use std::collections::BTreeMap;
use std::path::Path;

/// `/proc` counts CPU time in hundredths of a second (`USER_HZ`).
pub(crate) const TICK_NANOS: u64 = 10_000_000;

/// A missing file reads as empty, because processes and cgroups can disappear at any time.
pub(crate) fn read(path: impl AsRef<Path>) -> String {
    String::from_utf8_lossy(&std::fs::read(path).unwrap_or_default()).into_owned()
}

/// Returns the number that follows `label` at the start of a line.
pub(crate) fn field(text: &str, label: &str) -> Option<u64> {
    let mut lines = text.lines().map(str::split_whitespace);
    lines.find_map(
        |mut fields| if fields.next()? == label { fields.next()?.parse().ok() } else { None },
    )
}

/// Reads the cgroup at `path` in the hierarchies that are mounted at `root`. Each controller may be
/// of v2 or of v1. Without a memory controller, the memory is that of the cgroup's processes.
pub(crate) fn of_cgroup(root: &Path, path: &str) -> Option<Counters> {
    let dir = |hierarchy: &str| root.join(hierarchy).join(path.trim_start_matches('/'));
    let file = |hierarchy: &str, name: &str| read(dir(hierarchy).join(name));
    let number = |hierarchy: &str, name: &str| file(hierarchy, name).trim().parse::<u64>().ok();
    let working_set = |hierarchy: &str, used: &str, reclaimable: &str| {
        Some(
            number(hierarchy, used)?
                .saturating_sub(field(&file(hierarchy, "memory.stat"), reclaimable)?),
        )
    };
    let micros = field(&file("", "cpu.stat"), "usage_usec");
    Some(Counters {
        cpu_nanos: micros
            .map(|micros| micros.wrapping_mul(1_000))
            .or_else(|| number("cpuacct", "cpuacct.usage"))?,
        memory_bytes: working_set("", "memory.current", "inactive_file")
            .or_else(|| working_set("memory", "memory.usage_in_bytes", "total_inactive_file"))
            .or_else(|| resident_bytes_below(&dir("")))
            .or_else(|| resident_bytes_below(&dir("cpuacct")))?,
    })
}

/// Sums the processes of a cgroup and of its descendants. `None` if the cgroup does not exist.
fn resident_bytes_below(cgroup: &Path) -> Option<u64> {
    if !cgroup.join("cgroup.procs").exists() {
        return None;
    }
    let mut bytes = 0;
    let mut pending = vec![cgroup.to_owned()];
    while let Some(dir) = pending.pop() {
        for pid in read(dir.join("cgroup.procs")).lines() {
            bytes += resident_bytes(&Path::new("/proc").join(pid));
        }
        // A cgroup that has just been removed has no processes.
        let entries = std::fs::read_dir(dir).into_iter().flatten().flatten();
        let children = entries.filter(|entry| entry.file_type().is_ok_and(|kind| kind.is_dir()));
        pending.extend(children.map(|child| child.path()));
    }
    Some(bytes)
}

/// The resident set of the process with this directory in `/proc`; 0 if it has exited.
fn resident_bytes(process: &Path) -> u64 {
    field(&read(process.join("status")), "VmRSS:").unwrap_or(0) * 1_024
}

/// Sums the processes of each of `sessions`. Memory is the resident set, so a page counts once for
/// each process that shares it.
pub(super) fn of_sessions(sessions: &[i32]) -> BTreeMap<i32, Counters> {
    let mut sums: BTreeMap<i32, Counters> = BTreeMap::new();
    // Without the listing, the sessions get no entry, and their usage is reported as unknown.
    let entries = std::fs::read_dir("/proc").into_iter().flatten().flatten();
    for process in
        entries.filter(|entry| entry.file_name().as_encoded_bytes().iter().all(u8::is_ascii_digit))
    {
        let stat = parse_process(&read(process.path().join("stat")));
        let Some((session, ticks)) = stat.filter(|(session, _)| sessions.contains(session)) else {
            continue;
        };
        let sum = sums.entry(session).or_default();
        sum.cpu_nanos += ticks * TICK_NANOS;
        sum.memory_bytes += resident_bytes(&process.path());
    }
    sums
}

/// Returns a process's session, and the ticks of the process and of the children that it has waited
/// for.
fn parse_process(stat: &str) -> Option<(i32, u64)> {
    // The name may contain spaces and parentheses. The fields after it start at number 3.
    let mut fields = stat.rsplit_once(')')?.1.split_whitespace();
    let session = fields.nth(3)?.parse().ok()?;
    // The kernel writes these four fields as numbers.
    Some((session, fields.skip(7).take(4).filter_map(|ticks| ticks.parse::<u64>().ok()).sum()))
}

/// Reads the counters of the whole machine.
pub(crate) fn of_machine() -> Option<Counters> {
    parse_machine(&read("/proc/stat"), &read("/proc/meminfo"))
}

fn parse_machine(stat: &str, meminfo: &str) -> Option<Counters> {
    // The numbers end at the label of the next line.
    let ticks: Vec<u64> =
        stat.strip_prefix("cpu ")?.split_whitespace().map_while(|word| word.parse().ok()).collect();
    let [user, nice, system, _idle, _io_wait, interrupts, soft_interrupts, ..] = ticks[..] else {
        return None;
    };
    Some(Counters {
        cpu_nanos: (user + nice + system + interrupts + soft_interrupts).wrapping_mul(TICK_NANOS),
        memory_bytes: field(meminfo, "MemTotal:")?.saturating_sub(field(meminfo, "MemAvailable:")?)
            * 1_024,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn both_cgroup_versions_give_cpu_time_and_the_working_set() {
        let v1 = [
            ("cpuacct/c/cpuacct.usage", "7000\n"),
            ("memory/c/memory.usage_in_bytes", "900\n"),
            ("memory/c/memory.stat", "inactive_file 1\ntotal_inactive_file 300\n"),
        ];
        let v2 = [
            ("c/cpu.stat", "usage_usec 7\nuser_usec 5\n"),
            ("c/memory.current", "900\n"),
            ("c/memory.stat", "active_file 1\ninactive_file 300\n"),
        ];
        for files in [v1, v2] {
            let root = tempfile::tempdir().expect("a directory");
            for (name, text) in files {
                assert_eq!(of_cgroup(root.path(), "/c"), None, "{name} is missing");
                let path = root.path().join(name);
                std::fs::create_dir_all(path.parent().expect("a parent")).expect("creates");
                std::fs::write(path, text).expect("writes");
            }
            assert_eq!(
                of_cgroup(root.path(), "/c"),
                Some(Counters { cpu_nanos: 7_000, memory_bytes: 600 })
            );
        }
    }

    #[test]
    fn without_a_memory_controller_the_processes_give_the_memory() {
        for (dir, file, text) in
            [("cpuacct/pod", "cpuacct.usage", "7000"), ("pod", "cpu.stat", "usage_usec 7")]
        {
            let root = tempfile::tempdir().expect("a directory");
            let pod = root.path().join(dir);
            std::fs::create_dir_all(pod.join("container")).expect("creates");
            let own = std::process::id().to_string();
            for (name, text) in
                [(file, text), ("cgroup.procs", ""), ("container/cgroup.procs", &own)]
            {
                std::fs::write(pod.join(name), text).expect("writes");
            }
            let counters = of_cgroup(root.path(), "/pod").expect("counters");
            assert_eq!(counters.cpu_nanos, 7_000);
            assert!(counters.memory_bytes > 0, "{dir}");
        }
    }

    #[test]
    fn processes_and_the_machine_count_only_busy_time() {
        assert_eq!(
            parse_process("9 (a) b) S 1 8 7 0 -1 4 50 50 50 50 1 2 4 8 20 0"),
            Some((7, 15))
        );
        let machine = parse_machine(
            "cpu  1 2 4 900 90 8 16 70\ncpu0 1",
            "MemTotal: 5 kB\nMemAvailable: 3 kB",
        );
        assert_eq!(machine, Some(Counters { cpu_nanos: 310_000_000, memory_bytes: 2_048 }));
        assert!(
            of_machine()
                .is_some_and(|counters| counters.cpu_nanos > 0 && counters.memory_bytes > 0)
        );
    }
}
