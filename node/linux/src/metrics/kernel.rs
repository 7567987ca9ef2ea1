//! Reads the counters that cAdvisor has beyond CPU time and the working set, from cgroups of both
//! versions and from `/proc`. A counter that the kernel does not have is `None`.
use crate::limits::METRICS_INTERFACES_MAX;
use crate::runtime::stats::{TICK_NANOS, field, read};
use std::collections::BTreeMap;
use std::path::Path;

#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Details {
    pub(super) user_nanos: Option<u64>,
    pub(super) system_nanos: Option<u64>,
    pub(super) periods: Option<u64>,
    pub(super) throttled_periods: Option<u64>,
    pub(super) throttled_nanos: Option<u64>,
    /// With the file cache.
    pub(super) usage_bytes: Option<u64>,
    pub(super) rss_bytes: Option<u64>,
    pub(super) cache_bytes: Option<u64>,
    pub(super) swap_bytes: Option<u64>,
    pub(super) oom_kills: Option<u64>,
    pub(super) threads: Option<u64>,
    /// By `MAJOR:MINOR`.
    pub(super) disks: BTreeMap<String, DiskTraffic>,
}

#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct DiskTraffic {
    pub(super) reads: u64,
    pub(super) writes: u64,
    pub(super) read_bytes: u64,
    pub(super) written_bytes: u64,
}

#[derive(Debug, PartialEq, Eq)]
pub(super) struct Interface {
    pub(super) name: String,
    pub(super) received: Traffic,
    pub(super) sent: Traffic,
}

#[derive(Debug, PartialEq, Eq)]
pub(super) struct Traffic {
    pub(super) bytes: u64,
    pub(super) packets: u64,
    pub(super) errors: u64,
    pub(super) dropped: u64,
}

/// The cgroup at `path` in the hierarchies that are mounted at `root`.
pub(super) struct Cgroup<'a> {
    pub(super) root: &'a Path,
    pub(super) path: &'a str,
}

impl Cgroup<'_> {
    pub(super) fn details(&self) -> Details {
        if self.root.join("cgroup.controllers").exists() { self.of_v2() } else { self.of_v1() }
    }

    /// The interfaces of the cgroup's first process. `None` if it has no process, or that process
    /// is in the machine's network.
    pub(super) fn interfaces(&self) -> Option<Vec<Interface>> {
        let processes = self.file("", "cgroup.procs") + &self.file("cpuacct", "cgroup.procs");
        let process = Path::new("/proc").join(processes.lines().next()?);
        let namespace = |process: &Path| process.join("ns/net").read_link().ok();
        if namespace(&process)? == namespace(Path::new("/proc/self"))? {
            return None;
        }
        Some(parse_interfaces(&read(process.join("net/dev")), |name| name != "lo"))
    }

    fn file(&self, hierarchy: &str, name: &str) -> String {
        read(self.root.join(hierarchy).join(self.path.trim_start_matches('/')).join(name))
    }

    fn number(&self, hierarchy: &str, name: &str) -> Option<u64> {
        self.file(hierarchy, name).trim().parse().ok()
    }

    fn of_v2(&self) -> Details {
        let cpu = self.file("", "cpu.stat");
        let memory = self.file("", "memory.stat");
        let nanos = |label| field(&cpu, label).map(|micros| micros.wrapping_mul(1_000));
        let io = self.file("", "io.stat");
        // A line without these counters describes no traffic of a disk, and gives no series.
        let disks = io.lines().filter_map(|line| {
            let value =
                |key: &str| line.split(' ').find_map(|pair| pair.strip_prefix(key)?.parse().ok());
            let traffic = DiskTraffic {
                reads: value("rios=")?,
                writes: value("wios=")?,
                read_bytes: value("rbytes=")?,
                written_bytes: value("wbytes=")?,
            };
            Some((line.split_once(' ')?.0.to_owned(), traffic))
        });
        Details {
            user_nanos: nanos("user_usec"),
            system_nanos: nanos("system_usec"),
            periods: field(&cpu, "nr_periods"),
            throttled_periods: field(&cpu, "nr_throttled"),
            throttled_nanos: nanos("throttled_usec"),
            usage_bytes: self.number("", "memory.current"),
            rss_bytes: field(&memory, "anon"),
            cache_bytes: field(&memory, "file"),
            swap_bytes: self.number("", "memory.swap.current"),
            oom_kills: field(&self.file("", "memory.events"), "oom_kill"),
            threads: self.number("", "pids.current"),
            disks: disks.collect(),
        }
    }

    fn of_v1(&self) -> Details {
        let cpu = self.file("cpu", "cpu.stat");
        let memory = self.file("memory", "memory.stat");
        let ticks = self.file("cpuacct", "cpuacct.stat");
        let nanos = |label| field(&ticks, label).map(|ticks| ticks.wrapping_mul(TICK_NANOS));
        let calls = self.file("blkio", "blkio.throttle.io_serviced_recursive");
        let bytes = self.file("blkio", "blkio.throttle.io_service_bytes_recursive");
        // A line without these counters describes no traffic of a disk, and gives no series.
        let disks = calls.lines().filter_map(|line| {
            let (device, reads) = line.split_once(" Read ")?;
            let value = |text: &str, operation: &str| {
                let start = format!("{device} {operation} ");
                text.lines().find_map(|line| line.strip_prefix(&start)?.parse().ok())
            };
            let traffic = DiskTraffic {
                reads: reads.parse().ok()?,
                writes: value(&calls, "Write")?,
                read_bytes: value(&bytes, "Read")?,
                written_bytes: value(&bytes, "Write")?,
            };
            Some((device.to_owned(), traffic))
        });
        Details {
            user_nanos: nanos("user"),
            system_nanos: nanos("system"),
            periods: field(&cpu, "nr_periods"),
            throttled_periods: field(&cpu, "nr_throttled"),
            throttled_nanos: field(&cpu, "throttled_time"),
            usage_bytes: self.number("memory", "memory.usage_in_bytes"),
            rss_bytes: field(&memory, "total_rss"),
            cache_bytes: field(&memory, "total_cache"),
            swap_bytes: field(&memory, "total_swap"),
            oom_kills: field(&self.file("memory", "memory.oom_control"), "oom_kill"),
            threads: self.number("pids", "pids.current"),
            disks: disks.collect(),
        }
    }
}

pub(super) fn machine_details() -> Details {
    let meminfo = read("/proc/meminfo");
    let bytes = |label| field(&meminfo, label).map(|kibibytes| kibibytes * 1_024);
    let used = |total, free| Some(bytes(total)?.saturating_sub(bytes(free)?));
    Details {
        usage_bytes: used("MemTotal:", "MemFree:"),
        rss_bytes: bytes("AnonPages:"),
        cache_bytes: bytes("Cached:"),
        swap_bytes: used("SwapTotal:", "SwapFree:"),
        ..Details::default()
    }
}

/// Leaves out the loopback interface, and the usual names of bridges and of links to pods.
pub(super) fn machine_interfaces() -> Vec<Interface> {
    const INTERNAL: [&str; 7] = ["lo", "ru", "veth", "cni", "cali", "lxc", "docker"];
    let is_external = |name: &str| !INTERNAL.iter().any(|start| name.starts_with(start));
    parse_interfaces(&read("/proc/self/net/dev"), is_external)
}

/// The path of the block device `MAJOR:MINOR`, or those numbers if it has none.
pub(super) fn device_name(numbers: &str) -> String {
    let event = read(format!("/sys/dev/block/{numbers}/uevent"));
    let name = event.lines().find_map(|line| line.strip_prefix("DEVNAME="));
    name.map_or_else(|| numbers.to_owned(), |name| format!("/dev/{name}"))
}

fn parse_interfaces(table: &str, wanted: impl Fn(&str) -> bool) -> Vec<Interface> {
    let traffic = |numbers: &[u64]| {
        let &[bytes, packets, errors, dropped, ..] = numbers else { return None };
        Some(Traffic { bytes, packets, errors, dropped })
    };
    // The headings of the table have no counters.
    let interfaces = table.lines().filter_map(|line| {
        let (name, rest) = line.trim_start().split_once(':').filter(|(name, _)| wanted(name))?;
        // An interface with too few numbers gets no series.
        let numbers: Vec<u64> =
            rest.split_whitespace().map_while(|word| word.parse().ok()).collect();
        let received = traffic(&numbers)?;
        let sent = traffic(numbers.get(8..)?)?;
        Some(Interface { name: name.to_owned(), received, sent })
    });
    interfaces.take(METRICS_INTERFACES_MAX).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn both_cgroup_versions_give_the_same_details() {
        let v1 = [
            ("cpuacct/c/cpuacct.stat", "user 2\nsystem 1\n"),
            ("cpu/c/cpu.stat", "nr_periods 9\nnr_throttled 4\nthrottled_time 5000\n"),
            ("memory/c/memory.usage_in_bytes", "900\n"),
            ("memory/c/memory.stat", "rss 1\ntotal_cache 300\ntotal_rss 500\ntotal_swap 6\n"),
            ("memory/c/memory.oom_control", "oom_kill_disable 0\noom_kill 3\n"),
            ("pids/c/pids.current", "7\n"),
            ("blkio/c/blkio.throttle.io_serviced_recursive", "8:0 Read 1\n8:0 Write 2\nTotal 3\n"),
            ("blkio/c/blkio.throttle.io_service_bytes_recursive", "8:0 Read 10\n8:0 Write 20\n"),
        ];
        let cpu = "user_usec 20000\nsystem_usec 10000\nnr_periods 9\nnr_throttled 4\n\
                   throttled_usec 5\n";
        let v2 = [
            ("cgroup.controllers", ""),
            ("c/cpu.stat", cpu),
            ("c/memory.current", "900\n"),
            ("c/memory.stat", "anon 500\nfile 300\nfile_mapped 1\n"),
            ("c/memory.swap.current", "6\n"),
            ("c/memory.events", "oom 1\noom_kill 3\n"),
            ("c/pids.current", "7\n"),
            ("c/io.stat", "8:0 rbytes=10 wbytes=20 rios=1 wios=2 dbytes=0 dios=0\n"),
        ];
        let traffic = DiskTraffic { reads: 1, writes: 2, read_bytes: 10, written_bytes: 20 };
        let expected = Details {
            user_nanos: Some(20_000_000),
            system_nanos: Some(10_000_000),
            periods: Some(9),
            throttled_periods: Some(4),
            throttled_nanos: Some(5_000),
            usage_bytes: Some(900),
            rss_bytes: Some(500),
            cache_bytes: Some(300),
            swap_bytes: Some(6),
            oom_kills: Some(3),
            threads: Some(7),
            disks: [("8:0".to_owned(), traffic)].into(),
        };
        for files in [v1, v2] {
            let root = tempfile::tempdir().expect("a directory");
            for (name, text) in files {
                let path = root.path().join(name);
                std::fs::create_dir_all(path.parent().expect("a parent")).expect("creates");
                std::fs::write(path, text).expect("writes");
            }
            assert_eq!(Cgroup { root: root.path(), path: "/c" }.details(), expected);
            assert_eq!(Cgroup { root: root.path(), path: "/gone" }.details(), Details::default());
        }
    }

    #[test]
    fn the_number_of_interfaces_is_limited() {
        let line = "  eth0: 1 2 3 4 0 0 0 0 5 6 7 8 0 0 0 0\n";
        let found = parse_interfaces(&format!("Inter-| Receive\n{}", line.repeat(99)), |_| true);
        let received = Traffic { bytes: 1, packets: 2, errors: 3, dropped: 4 };
        let sent = Traffic { bytes: 5, packets: 6, errors: 7, dropped: 8 };
        assert_eq!(found[0], Interface { name: "eth0".into(), received, sent });
        assert_eq!(found.len(), METRICS_INTERFACES_MAX);
    }
}
