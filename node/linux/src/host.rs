//! Reads facts about the host, and measures its free resources.
use crate::runtime::stats;
use node::agent::machine::Machine;
use node::agent::pressure::{Availability, FreeResources, ResourceMeter};
use node::runtime::{Counters, Dns};
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};

/// Reads the static facts. The host's address is the source address for `towards`, a member. The
/// disk is the one that holds `dir`.
#[must_use]
pub fn detect(towards: Option<SocketAddr>, dir: &Path) -> Machine {
    let text = |path: &str| std::fs::read_to_string(path).unwrap_or_default().trim().to_owned();
    let release = text("/etc/os-release");
    let pretty =
        release.lines().find_map(|line| line.strip_prefix("PRETTY_NAME=")).unwrap_or("Linux");
    Machine {
        cores: std::thread::available_parallelism().map_or(1, |cores| cores.get() as u64),
        memory_bytes: meminfo_bytes(&text("/proc/meminfo"), "MemTotal:").unwrap_or(0),
        disk_bytes: nix::sys::statvfs::statvfs(dir)
            .map_or(0, |disk| disk.blocks() * disk.fragment_size()),
        storage_dir: dir.join(crate::volume::local::DIR).display().to_string(),
        kernel: text("/proc/sys/kernel/osrelease"),
        system: pretty.trim_matches('"').to_owned(),
        machine_id: text("/etc/machine-id"),
        boot_id: text("/proc/sys/kernel/random/boot_id"),
        ip: source_address(towards).to_string(),
        kubelet_port: 0,
        resolver: parse_resolv_conf(&text("/etc/resolv.conf")),
        ..Machine::default()
    }
}

/// Measures the host through `/proc`, and the file system that holds `dir`.
pub struct HostMeter {
    pub dir: PathBuf,
}

impl ResourceMeter for HostMeter {
    fn measure(&self) -> FreeResources {
        let read = |path: &str| std::fs::read_to_string(path).unwrap_or_default();
        let disk = nix::sys::statvfs::statvfs(&self.dir).ok();
        let limits = [read("/proc/sys/kernel/pid_max"), read("/proc/sys/kernel/threads-max")];
        FreeResources {
            memory_bytes: meminfo_bytes(&read("/proc/meminfo"), "MemAvailable:"),
            disk_bytes: disk.map(|disk| Availability {
                free: disk.blocks_available().saturating_mul(disk.fragment_size()),
                total: disk.blocks().saturating_mul(disk.fragment_size()),
            }),
            inodes: disk
                .map(|disk| Availability { free: disk.files_available(), total: disk.files() }),
            pids: parse_pids(&read("/proc/loadavg"), &limits),
        }
    }

    fn counters(&self) -> Option<Counters> {
        stats::of_machine()
    }
}

/// The fourth field of `loadavg` is `runnable/existing` threads. Each thread uses a PID.
fn parse_pids(loadavg: &str, limits: &[String]) -> Option<Availability> {
    let used: u64 = loadavg.split_whitespace().nth(3)?.split_once('/')?.1.parse().ok()?;
    let total: u64 = limits.iter().filter_map(|limit| limit.trim().parse().ok()).min()?;
    Some(Availability { free: total.saturating_sub(used), total })
}

/// The value of the line of `/proc/meminfo` that starts with `label`.
fn meminfo_bytes(text: &str, label: &str) -> Option<u64> {
    let line = text.lines().find_map(|line| line.strip_prefix(label));
    let kib = line
        .and_then(|line| line.split_whitespace().next())
        .and_then(|number| number.parse::<u64>().ok());
    Some(kib? * 1_024)
}

/// The source address for `towards`. If that is a loopback address, returns one that pods can reach
/// instead.
fn source_address(towards: Option<SocketAddr>) -> IpAddr {
    let from = |to: SocketAddr| {
        let socket = std::net::UdpSocket::bind((Ipv4Addr::UNSPECIFIED, 0)).ok()?;
        socket.connect(to).ok()?;
        Some(socket.local_addr().ok()?.ip())
    };
    let found = towards.and_then(from).filter(|ip| !ip.is_loopback());
    found.or_else(interface_address).unwrap_or(IpAddr::V4(Ipv4Addr::LOCALHOST))
}

/// The first IPv4 address of an interface that is neither the loopback nor a container bridge.
fn interface_address() -> Option<IpAddr> {
    let all = nix::ifaddrs::getifaddrs().ok()?;
    // The loopback interface also has the node's address in the podCIDR.
    let ours = |name: &str| {
        name.starts_with("lo")
            || name.starts_with("ru")
            || name.starts_with("br-")
            || name.starts_with("docker")
    };
    all.filter(|one| !ours(&one.interface_name))
        .filter_map(|one| Some(one.address?.as_sockaddr_in()?.ip()))
        .find(|ip| !ip.is_loopback() && !ip.is_link_local())
        .map(IpAddr::V4)
}

fn parse_resolv_conf(text: &str) -> Dns {
    let mut dns = Dns::default();
    for line in text.lines() {
        let mut fields = line.split_whitespace();
        let into = match fields.next() {
            Some("nameserver") => &mut dns.servers,
            Some("search") => &mut dns.searches,
            Some("options") => &mut dns.options,
            _ => continue,
        };
        into.extend(fields.map(str::to_owned));
    }
    dns
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn meminfo_and_resolv_conf_are_parsed() {
        assert_eq!(
            meminfo_bytes("MemTotal:       1024 kB\nMemFree: 1 kB", "MemTotal:"),
            Some(1 << 20)
        );
        let dns =
            parse_resolv_conf("# x\nnameserver 10.0.0.1\nsearch a.b c\noptions ndots:5 edns0\n");
        assert_eq!((dns.servers.len(), dns.searches.len(), dns.options.len()), (1, 2, 2));
        assert_eq!(meminfo_bytes("nothing", "MemTotal:"), None);
    }

    #[test]
    fn the_host_is_measured() {
        let free = HostMeter { dir: std::env::temp_dir() }.measure();
        assert!(free.memory_bytes.is_some_and(|bytes| bytes > 0), "{free:?}");
        for measured in [free.disk_bytes, free.pids] {
            assert!(measured.is_some_and(|one| 0 < one.free && one.free <= one.total), "{free:?}");
        }
        let pids = parse_pids("0.1 0.2 0.3 2/300 77\n", &["4000\n".into(), "1000\n".into()]);
        assert_eq!(pids, Some(Availability { free: 700, total: 1_000 }));
    }
}
