//! Finds the controllers that the machine lacks, as Raspberry Pi OS lacks that of memory. Pods run
//! without them, but a container never runs without a limit that it asks for. A kubelet does not
//! start without `memory` or `cpu`, although most pods of a small board have no limits.
//!
//! Without `memory`, a container's usage is the sum of its processes' resident memory, so a shared
//! page counts more than once. Without `cpu`, requests do not divide the CPU time. Without `pids`,
//! containers have no default process limit, and all pods are refused if `--pod-max-pids` sets one.
use super::layout::CGROUPS;
use node::pod::resources::Limits;
use node::runtime::{PidLimit, RuntimeError};
use std::path::Path;

/// The controllers that limit containers.
const CONTROLLERS: [&str; 3] = ["memory", "cpu", "pids"];

/// The names among `memory`, `cpu` and `pids` that no hierarchy of this machine has.
#[must_use]
pub fn missing_controllers() -> Vec<&'static str> {
    missing_in(Path::new(CGROUPS))
}

/// A warning for each missing controller, for the node's log and its Node.
pub(in crate::runtime) fn limitations() -> Vec<String> {
    let describe = |name| {
        format!(
            "This machine has no {name} cgroup, so pods with a {name} limit are refused: {}.",
            remedy(name)
        )
    };
    missing_controllers().into_iter().map(describe).collect()
}

/// Checks that the machine can enforce a container's limits, and the process limit of its pod.
///
/// # Errors
/// `Config`, with the remedy, if a limit needs a missing controller.
pub(in crate::runtime) fn require_controllers(
    limits: Limits,
    pids: Option<PidLimit>,
) -> Result<(), RuntimeError> {
    match first_needed(&missing_controllers(), limits, pids) {
        None => Ok(()),
        Some(name) => Err(RuntimeError::Config(format!(
            "cannot enforce the {name} limit, because this machine has no {name} cgroup: remove \
             the limit, or {}",
            remedy(name)
        ))),
    }
}

fn first_needed(
    missing: &[&'static str],
    limits: Limits,
    pids: Option<PidLimit>,
) -> Option<&'static str> {
    // A CPU request only weighs containers against each other, so it needs no controller.
    let asked = [
        ("memory", limits.memory_bytes.is_some()),
        ("cpu", limits.cpu_quota.is_some()),
        ("pids", matches!(pids, Some(PidLimit::AtMost(_)))),
    ];
    asked
        .into_iter()
        .find(|(name, is_asked)| *is_asked && missing.contains(name))
        .map(|(name, _)| name)
}

fn remedy(name: &str) -> String {
    // Only Raspberry Pi's kernel knows `cgroup_enable`. Its firmware adds `cgroup_disable=memory`,
    // which the user cannot remove.
    let raspberry_pi = match name {
        "memory" => " (on Raspberry Pi OS, add cgroup_enable=memory to /boot/firmware/cmdline.txt)",
        _ => "",
    };
    format!(
        "boot the kernel without cgroup_disable={name}{raspberry_pi}, or delegate the controller \
         if the node runs in a container"
    )
}

fn missing_in(root: &Path) -> Vec<&'static str> {
    // Only cgroup v2 has this file. Version 1 has a directory for each controller, which may be
    // empty if nothing is mounted on it.
    let listed = std::fs::read_to_string(root.join("cgroup.controllers"));
    let is_present = |name: &str| match &listed {
        Ok(names) => names.split_whitespace().any(|listed| listed == name),
        Err(_) => root.join(name).join("cgroup.procs").exists(),
    };
    CONTROLLERS.into_iter().filter(|name| !is_present(name)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn missing_controllers_are_found_in_both_versions() {
        let root = tempfile::tempdir().expect("a directory");
        let root = root.path();
        assert_eq!(missing_in(root), CONTROLLERS);

        for name in ["cpu,cpuacct", "pids", "memory"] {
            std::fs::create_dir(root.join(name)).expect("creates");
        }
        std::os::unix::fs::symlink("cpu,cpuacct", root.join("cpu")).expect("links");
        for name in ["cpu", "pids"] {
            std::fs::write(root.join(name).join("cgroup.procs"), "").expect("writes");
        }
        assert_eq!(missing_in(root), ["memory"]);

        std::fs::write(root.join("cgroup.controllers"), "cpuset io memory\n").expect("writes");
        assert_eq!(missing_in(root), ["cpu", "pids"]);
    }

    #[test]
    fn only_a_limit_needs_its_controller() {
        let request = Limits { cpu_shares: 1_024, ..Limits::default() };
        for (limits, pids, needed) in [
            (request, None, None),
            (request, Some(PidLimit::Unlimited), None),
            (request, Some(PidLimit::AtMost(9)), Some("pids")),
            (Limits { cpu_quota: Some(1), ..request }, None, Some("cpu")),
            (Limits { memory_bytes: Some(1), ..request }, None, Some("memory")),
        ] {
            assert_eq!(first_needed(&CONTROLLERS, limits, pids), needed);
            let others: Vec<_> =
                CONTROLLERS.into_iter().filter(|name| Some(*name) != needed).collect();
            assert_eq!(first_needed(&others, limits, pids), None);
        }
    }
}
