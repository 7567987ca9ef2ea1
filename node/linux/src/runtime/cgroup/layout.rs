//! The paths of the cgroups of pods and containers, which depend on the runtime's cgroup driver.
//!
//! | driver | pod | container |
//! |---|---|---|
//! | `cgroupfs` | `/rutter/podUID` | `ID` |
//! | `systemd` | `/rutter.slice/rutter-podUID.slice` | `cri-containerd-ID.scope` |
//!
//! Code that creates a cgroup knows the driver. Code that measures one finds it in the file system,
//! because each runtime has its own names for containers, and a pod may be older than the driver.
use std::path::Path;

/// The parent of all container cgroups.
pub(in crate::runtime) const ROOT: &str = "rutter";
/// The cgroup mount point on the host and in containers.
pub(crate) const CGROUPS: &str = "/sys/fs/cgroup";

/// True if all controllers are in one hierarchy, that of cgroup v2.
pub(crate) fn unified() -> bool {
    Path::new(CGROUPS).join("cgroup.controllers").exists()
}

/// What creates the cgroups of a runtime (CRI: `CgroupDriver`).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::runtime) enum Driver {
    /// The runtime makes the directories itself, as the embedded one does.
    Cgroupfs,
    Systemd,
}

impl Driver {
    /// The path of the parent of all pods in each hierarchy.
    pub(in crate::runtime) fn all_pods(self) -> String {
        match self {
            Self::Cgroupfs => format!("/{ROOT}"),
            Self::Systemd => format!("/{ROOT}.slice"),
        }
    }

    /// The path of a pod's cgroup in each hierarchy; `None` if `name` is empty.
    pub(in crate::runtime) fn pod(self, name: &str) -> Option<String> {
        if name.is_empty() {
            return None;
        }
        let parent = self.all_pods();
        Some(match self {
            Self::Cgroupfs => format!("{parent}/{name}"),
            // In the name of a slice, each dash begins a further level (systemd.slice(5)).
            Self::Systemd => format!("{parent}/{ROOT}-{}.slice", name.replace('-', "_")),
        })
    }
}

/// The path of a pod's cgroup in the hierarchies at `root`. A pod without a cgroup gets the path
/// that the embedded runtime would give it.
pub(crate) fn find_pod(root: &Path, uid: &str) -> String {
    let path = |driver: Driver| driver.pod(&format!("pod{uid}")).expect("the name is not empty");
    let slice = path(Driver::Systemd);
    if has_cgroup(root, &slice) { slice } else { path(Driver::Cgroupfs) }
}

/// Like [`find_pod`], for a container of the pod whose cgroup is at `pod`.
pub(crate) fn find_container(root: &Path, pod: &str, id: &str) -> String {
    let plain = format!("{pod}/{id}");
    if has_cgroup(root, &plain) {
        return plain;
    }
    let others = [
        format!("{pod}/cri-containerd-{id}.scope"),
        format!("{pod}/crio-{id}.scope"),
        format!("{pod}/crio-{id}"),
    ];
    others.into_iter().find(|path| has_cgroup(root, path)).unwrap_or(plain)
}

/// Looks in cgroup v2, and in the hierarchy of v1 that counts CPU time.
pub(super) fn has_cgroup(root: &Path, path: &str) -> bool {
    let relative = path.trim_start_matches('/');
    root.join(relative).is_dir() || root.join("cpuacct").join(relative).is_dir()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_container_is_found_with_each_driver_and_runtime() {
        for hierarchy in ["", "cpuacct"] {
            for path in [
                "/rutter/pod1-2/c",
                "/rutter/pod1-2/crio-c",
                "/rutter.slice/rutter-pod1_2.slice/cri-containerd-c.scope",
                "/rutter.slice/rutter-pod1_2.slice/crio-c.scope",
            ] {
                let root = tempfile::tempdir().expect("a directory");
                let root = root.path();
                let find = || find_container(root, &find_pod(root, "1-2"), "c");
                assert_eq!(find(), "/rutter/pod1-2/c");
                std::fs::create_dir_all(root.join(hierarchy).join(&path[1..])).expect("creates");
                assert_eq!(find(), path);
            }
        }
    }
}
