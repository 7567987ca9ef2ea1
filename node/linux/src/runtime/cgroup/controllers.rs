//! Enables the controllers of cgroup v2 for the cgroups of containers (`cgroup.subtree_control`).
use nix::libc::EBUSY;
use rt::IgnoreError as _;
use std::io;
use std::path::Path;

/// The cgroup into which the root's processes are moved. Docker's and kind's images use the same
/// name.
const PROCESSES: &str = "init";
/// Processes may start while others are moved.
const ATTEMPTS: usize = 10;

/// Enables all controllers of `root` for its children. Inside another container (Docker, a CI job)
/// the kernel rejects this while `root` has processes (the "no internal processes" rule), so they
/// are moved into a child cgroup.
///
/// # Errors
/// If the kernel rejects the change. Containers whose limits need a missing controller then fail to
/// start.
pub(in crate::runtime) fn enable(root: &Path) -> io::Result<()> {
    let names = std::fs::read_to_string(root.join("cgroup.controllers"))?;
    let all: Vec<String> = names.split_whitespace().map(|name| format!("+{name}")).collect();
    let write = || std::fs::write(root.join("cgroup.subtree_control"), all.join(" "));
    let busy = |done: &io::Result<()>| {
        done.as_ref().is_err_and(|error| error.raw_os_error() == Some(EBUSY))
    };
    let mut done = write();
    for _ in 0..ATTEMPTS {
        if !busy(&done) {
            break;
        }
        let below = root.join(PROCESSES);
        std::fs::create_dir_all(&below)?;
        for process in std::fs::read_to_string(root.join("cgroup.procs"))?.lines() {
            std::fs::write(below.join("cgroup.procs"), process)
                .ignore_error("the process has exited, or else the next write fails");
        }
        done = write();
    }
    done
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::runtime::cgroup::CGROUPS;
    use testing::{Need, require};

    #[test]
    fn root_processes_are_moved_to_enable_controllers() {
        if !require(&[
            Need::File("/sys/fs/cgroup/cgroup.controllers", "cgroup v2 alone"),
            Need::Mounts,
        ]) {
            return;
        }
        enable(Path::new(CGROUPS)).expect("the machine's controllers");
        let root = Path::new(CGROUPS).join(format!("rutter-test-{}", std::process::id()));
        std::fs::create_dir(&root).expect("a cgroup");
        let mut sleeper = std::process::Command::new("sleep").arg("60").spawn().expect("runs");
        std::fs::write(root.join("cgroup.procs"), sleeper.id().to_string()).expect("moves");
        let enabled = enable(&root);
        let read = |file| std::fs::read_to_string(root.join(file)).unwrap_or_default();
        let controllers = read("cgroup.subtree_control");
        let moved = read("init/cgroup.procs");
        sleeper.kill().expect("runs until now");
        sleeper.wait().expect("ends");
        for cgroup in [root.join(PROCESSES), root.clone()] {
            std::fs::remove_dir(cgroup).expect("nothing runs in it");
        }
        enabled.expect("enables");
        assert_eq!(moved.trim(), sleeper.id().to_string());
        for name in ["cpu", "memory", "pids"] {
            assert!(controllers.split_whitespace().any(|one| one == name), "{name}: {controllers}");
        }
    }
}
