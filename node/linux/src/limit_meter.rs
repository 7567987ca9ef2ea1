//! Reads how close containers and the machine are to the kernel's limits. It runs every few seconds
//! for every container, so it reads only the files that a limit calls for.
use crate::runtime::cgroup;
use crate::runtime::stats::{self, field, read};
use node::agent::pressure::Availability;
use node::facts::LimitCounters;
use node::pod::resources::Limits;
use std::path::{Path, PathBuf};

pub(crate) struct KernelLimitMeter {
    /// The mount point of the cgroups.
    root: PathBuf,
    is_unified: bool,
}

impl KernelLimitMeter {
    pub(crate) fn new() -> Self {
        Self { root: cgroup::CGROUPS.into(), is_unified: cgroup::unified() }
    }

    pub(crate) fn container(&self, pod_uid: &str, id: &str, limits: Limits) -> LimitCounters {
        let path = cgroup::find_container(&self.root, &cgroup::find_pod(&self.root, pod_uid), id);
        let file = |controller: &str, name: &str| {
            let hierarchy = if self.is_unified { "" } else { controller };
            self.root.join(hierarchy).join(path.trim_start_matches('/')).join(name)
        };

        let kills = if self.is_unified { "memory.events" } else { "memory.oom_control" };
        let mut counters = LimitCounters {
            oom_kills: field(&read(file("memory", kills)), "oom_kill").unwrap_or(0),
            threads: number(file("pids", "pids.current")).unwrap_or(0),
            threads_max: number(file("pids", "pids.max")).unwrap_or(0),
            ..LimitCounters::default()
        };
        if limits.memory_bytes.is_some() {
            let usage = stats::of_cgroup(&self.root, &path);
            counters.memory_bytes = usage.map_or(0, |usage| usage.memory_bytes);
        }
        if limits.cpu_quota.is_some() {
            let statistics = read(file("cpu", "cpu.stat"));
            counters.throttled_periods = field(&statistics, "nr_throttled").unwrap_or(0);
        }
        counters
    }
}

pub(crate) fn conntrack() -> Option<Availability> {
    let used = number("/proc/sys/net/netfilter/nf_conntrack_count")?;
    let total = number("/proc/sys/net/netfilter/nf_conntrack_max")?;
    Some(Availability { free: total.saturating_sub(used), total })
}

fn number(path: impl AsRef<Path>) -> Option<u64> {
    // A missing file has no number, and neither has the limit `max`.
    read(path).trim().parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn both_cgroup_versions_give_the_same_limit_counters() {
        let v1 = [
            ("cpuacct", "cpuacct.usage", "1\n"),
            ("cpu", "cpu.stat", "nr_periods 9\nnr_throttled 4\n"),
            ("memory", "memory.usage_in_bytes", "900\n"),
            ("memory", "memory.stat", "total_inactive_file 300\n"),
            ("memory", "memory.oom_control", "oom_kill_disable 0\noom_kill 3\n"),
            ("pids", "pids.current", "7\n"),
            ("pids", "pids.max", "8\n"),
        ];
        let v2 = [
            ("", "cpu.stat", "usage_usec 1\nnr_periods 9\nnr_throttled 4\n"),
            ("", "memory.current", "900\n"),
            ("", "memory.stat", "inactive_file 300\n"),
            ("", "memory.events", "oom 1\noom_kill 3\n"),
            ("", "pids.current", "7\n"),
            ("", "pids.max", "8\n"),
        ];
        let limits = Limits { cpu_shares: 2, cpu_quota: Some(1), memory_bytes: Some(1) };
        let expected = LimitCounters {
            memory_bytes: 600,
            oom_kills: 3,
            throttled_periods: 4,
            threads: 7,
            threads_max: 8,
        };
        for (is_unified, files) in [(false, &v1[..]), (true, &v2[..])] {
            let root = tempfile::tempdir().expect("a directory");
            for (hierarchy, name, text) in files {
                let dir = root.path().join(hierarchy).join("rutter/pod1/c");
                std::fs::create_dir_all(&dir).expect("creates");
                std::fs::write(dir.join(name), text).expect("writes");
            }
            let meter = KernelLimitMeter { root: root.path().into(), is_unified };
            assert_eq!(meter.container("1", "c", limits), expected);
            assert_eq!(meter.container("1", "removed", limits), LimitCounters::default());
        }
    }
}
