//! Reads the CPU time, resident memory and disk writes of processes from /proc.
use std::fs;
use std::ops::Range;
use std::path::PathBuf;

/// Counts the CPU time of processes from now on.
pub(crate) struct CpuMeter {
    pids: Vec<u32>,
    before: u64,
}

impl CpuMeter {
    pub(crate) fn start(pids: &[u32]) -> Self {
        Self { pids: pids.to_vec(), before: cpu_us(pids) }
    }

    /// CPU microseconds since the start; `None` without processes. Processes that have exited are
    /// not counted.
    pub(crate) fn used_us(&self) -> Option<u64> {
        (!self.pids.is_empty()).then(|| cpu_us(&self.pids).saturating_sub(self.before))
    }
}

/// CPU time in microseconds that the calling thread has used so far.
pub(crate) fn thread_cpu_us() -> u64 {
    first_number("/proc/thread-self/schedstat".into()).unwrap_or(0) / 1_000
}

/// CPU time in microseconds that these processes have used so far, all threads, user and system.
pub(crate) fn cpu_us(pids: &[u32]) -> u64 {
    pids.iter().map(|pid| cpu_of(*pid)).sum()
}

fn cpu_of(pid: u32) -> u64 {
    // schedstat has nanoseconds but lacks exited threads; the process's ticks are coarse but
    // include them.
    let tasks = fs::read_dir(format!("/proc/{pid}/task")).into_iter().flatten().flatten();
    let exact: u64 = tasks.filter_map(|task| first_number(task.path().join("schedstat"))).sum();
    (exact / 1_000).max(stat_sum(pid, OWN_TICKS) * MICROS_PER_TICK)
}

/// CPU time in microseconds of a process and its children, both running and exited ones.
pub(crate) fn cpu_with_children_us(pid: u32) -> u64 {
    cpu_of(pid) + cpu_us(&children(pid)) + stat_sum(pid, EXITED_CHILDREN_TICKS) * MICROS_PER_TICK
}

pub(crate) fn children(parent: u32) -> Vec<u32> {
    let entries = fs::read_dir("/proc").into_iter().flatten().flatten();
    let pids = entries.filter_map(|entry| entry.file_name().to_str()?.parse().ok());
    pids.filter(|pid| stat_sum(*pid, PARENT) == u64::from(parent)).collect()
}

/// Fields of /proc/PID/stat, counted from the one after the name.
const PARENT: Range<usize> = 1..2;
const OWN_TICKS: Range<usize> = 11..13;
const EXITED_CHILDREN_TICKS: Range<usize> = 13..15;

fn stat_sum(pid: u32, fields: Range<usize>) -> u64 {
    let stat = fs::read_to_string(format!("/proc/{pid}/stat")).unwrap_or_default();
    let after_name = stat.rsplit_once(')').map_or("", |(_, rest)| rest);
    let texts = after_name.split_whitespace().skip(fields.start).take(fields.len());
    texts.filter_map(|text| text.parse::<u64>().ok()).sum()
}

/// USER_HZ is 100 on every Linux that Rust runs on.
const MICROS_PER_TICK: u64 = 10_000;

fn first_number(path: PathBuf) -> Option<u64> {
    fs::read_to_string(path).ok()?.split_whitespace().next()?.parse().ok()
}

/// Resident memory in bytes.
pub(crate) fn resident(pid: u32) -> u64 {
    memory_field(&format!("/proc/{pid}/status"), "VmRSS:").unwrap_or(0)
}

/// The bytes of memory that the machine can still give to processes.
pub(crate) fn available_memory() -> Option<u64> {
    memory_field("/proc/meminfo", "MemAvailable:")
}

fn memory_field(path: &str, name: &str) -> Option<u64> {
    let text = fs::read_to_string(path).ok()?;
    let rest = text.lines().find_map(|line| line.strip_prefix(name))?;
    Some(rest.split_whitespace().next()?.parse::<u64>().ok()? * 1024)
}

/// Bytes that the process has caused to be written to disk.
pub(crate) fn written(pid: u32) -> u64 {
    let io = fs::read_to_string(format!("/proc/{pid}/io")).unwrap_or_default();
    io.lines().find_map(|line| line.strip_prefix("write_bytes:")?.trim().parse().ok()).unwrap_or(0)
}

#[cfg(test)]
mod tests {
    #[test]
    fn the_usage_of_this_process_is_not_zero() {
        let own = [std::process::id()];
        let mut sum = 0_u64;
        while super::cpu_us(&own) == 0 {
            sum = sum.wrapping_add(1);
        }
        assert!(super::resident(own[0]) > 100_000);
        assert!(
            super::CpuMeter::start(&own).used_us().is_some()
                && super::CpuMeter::start(&[]).used_us().is_none()
        );
    }
}
