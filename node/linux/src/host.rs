//! Reads facts about the host.
use crate::limits::SYSTEMD_WAIT;
use crate::tree;
use node::agent::machine::Machine;
pub(crate) use node::dns::resolv_conf::parse as parse_resolv_conf;
use std::net::IpAddr;
use std::path::Path;

/// Reads the static facts. The disk is the one that holds `dir`.
#[must_use]
pub fn detect(ip: IpAddr, dir: &Path) -> Machine {
    let text = |path: &str| match tree::read_text(Path::new(path)) {
        Ok(text) => text.unwrap_or_default().trim().to_owned(),
        Err(error) => {
            tracing::warn!(%error, "a fact about the machine is unknown until the agent restarts");
            String::new()
        }
    };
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
        ip: ip.to_string(),
        kubelet_port: 0,
        resolver: parse_resolv_conf(&text("/etc/resolv.conf")),
        ..Machine::default()
    }
}

/// Whether systemd is shutting the machine down. It stops a service in the same way at a restart.
pub async fn is_shutting_down() -> bool {
    let mut command = tokio::process::Command::new("systemctl");
    let state = command.arg("is-system-running").kill_on_drop(true).output();
    // The program is missing on a machine without systemd.
    let state = rt::timeout(SYSTEMD_WAIT, state).await;
    matches!(state, Some(Ok(state)) if state.stdout == b"stopping\n")
}

/// The value of the line of `/proc/meminfo` that starts with `label`.
fn meminfo_bytes(text: &str, label: &str) -> Option<u64> {
    let line = text.lines().find_map(|line| line.strip_prefix(label));
    let kib = line
        .and_then(|line| line.split_whitespace().next())
        .and_then(|number| number.parse::<u64>().ok());
    Some(kib? * 1_024)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn meminfo_is_parsed() {
        assert_eq!(
            meminfo_bytes("MemTotal:       1024 kB\nMemFree: 1 kB", "MemTotal:"),
            Some(1 << 20)
        );
        assert_eq!(meminfo_bytes("nothing", "MemTotal:"), None);
    }
}
