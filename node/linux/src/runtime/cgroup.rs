//! The machine's cgroup hierarchies, and a container's view of its own cgroup at `/sys/fs/cgroup`,
//! where programs read their limits (Java, .NET, Node and Go among them).
mod controllers;
pub(crate) mod freezer;
mod layout;
mod limit;
mod missing;
pub(super) mod slice;

use crate::context::Context as _;
use crate::tree;
pub(crate) use layout::unified;
pub(crate) use layout::{CGROUPS, find_container, find_pod};
pub(super) use layout::{Driver, ROOT};
pub(super) use limit::check_usage;
pub use limit::limit;
pub use missing::missing_controllers;
pub(super) use missing::{limitations, require_controllers};
use node::pod::resources::Limits;
use node::runtime::{ContainerView, PidLimit, RuntimeError, SandboxSpec};
use node::system_error::SystemError;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::io;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};

/// On v1, beside the bundle: a directory for each hierarchy, on which the container's own cgroup of
/// that hierarchy is mounted.
const VIEW: &str = "cgroup";
/// The maximum of cgroup v1.
const CPU_SHARES_MAX: u64 = 262_144;
/// Controllers of v1 for which runc makes a cgroup.
const V1: [&str; 12] = [
    "blkio",
    "cpu",
    "cpuacct",
    "cpuset",
    "devices",
    "freezer",
    "hugetlb",
    "memory",
    "net_cls",
    "net_prio",
    "perf_event",
    "pids",
];

/// Whether cgroups can limit swap. The root of version 2 has no such file, but its children do.
pub(super) fn can_limit_swap() -> Result<bool, SystemError> {
    let files = ["memory.memsw.limit_in_bytes", "memory.swap.max"];
    let dirs = tree::entries(Path::new(CGROUPS))?;
    Ok(dirs.iter().any(|dir| files.iter().any(|file| dir.join(file).exists())))
}

/// The container's cgroup directories, one per hierarchy that has it.
pub(crate) fn dirs(path: &str) -> Result<Vec<PathBuf>, SystemError> {
    let relative = path.trim_start_matches('/');
    let root = Path::new(CGROUPS);
    let hierarchies = tree::entries(root)?.into_iter().chain([root.to_owned()]);
    Ok(hierarchies.map(|hierarchy| hierarchy.join(relative)).filter(|dir| dir.is_dir()).collect())
}

/// The files of cgroup v2 that each container gets (`unified` in OCI and CRI). As with a kubelet,
/// the OOM killer ends all processes of a container, so that no server runs on without a worker.
pub(super) fn unified_settings() -> BTreeMap<String, String> {
    if !unified() || missing_controllers().contains(&"memory") {
        return BTreeMap::new();
    }
    BTreeMap::from([("memory.oom.group".to_owned(), "1".to_owned())])
}

/// Sets the limits of the pod's cgroup. CPU shares default to the sum over its containers and its
/// overhead; otherwise all pods would get equal CPU time on a busy host, whatever they request.
///
/// # Errors
/// If the pod has limits of its own, and they cannot be set.
pub(super) fn limit_pod(
    driver: Driver,
    pod: &SandboxSpec,
    containers: &[ContainerView],
) -> Result<(), RuntimeError> {
    if let Some(all) = pod.node_limits
        && let Err(error) = limit_cgroup(
            driver,
            &driver.all_pods(),
            Limits { cpu_shares: all.cpu_shares.min(CPU_SHARES_MAX), ..all },
        )
    {
        tracing::warn!(%error, "cannot limit the cgroup of all pods; will retry at the next start");
    }

    let there = containers
        .iter()
        .filter(|container| container.end.is_none())
        .filter_map(|container| container.limits);
    let together: u64 = there.map(|limits| limits.cpu_shares).sum();
    let together = together + pod.overhead_cpu_shares;
    let shares = if pod.limits.cpu_shares == 0 { together } else { pod.limits.cpu_shares };
    let limits = Limits { cpu_shares: shares.min(CPU_SHARES_MAX), ..pod.limits };
    if let Some(path) = driver.pod(&pod.cgroup)
        && let Err(error) = limit_cgroup(driver, &path, limits)
    {
        if limits.cpu_quota.is_some() || limits.memory_bytes.is_some() {
            return Err(error);
        }
        tracing::warn!(
            pod = format!("{}/{}", pod.namespace, pod.name), %error,
            "cannot set the CPU weight of the pod's cgroup; it keeps the default"
        );
    }
    Ok(())
}

fn limit_cgroup(driver: Driver, path: &str, limits: Limits) -> Result<(), RuntimeError> {
    let dirs = dirs(path)?;
    match driver {
        Driver::Cgroupfs => limit(&dirs, limits),
        Driver::Systemd => {
            check_usage(&dirs, limits)?;
            Ok(slice::limit(path, limits)?)
        }
    }
}

/// Limits the processes of all containers of the pod together. The pod's cgroup exists only after
/// its first container has started, which alone has the same limit.
pub(super) fn limit_pod_pids(pod: &SandboxSpec) -> Result<(), SystemError> {
    let (Some(PidLimit::AtMost(count)), Some(path)) = (pod.pids, Driver::Cgroupfs.pod(&pod.cgroup))
    else {
        return Ok(());
    };
    for dir in dirs(&path)? {
        let file = dir.join("pids.max");
        if file.try_exists().at(&file)? {
            std::fs::write(&file, count.to_string()).cannot_on("write", &file)?;
        }
    }
    Ok(())
}

/// Prepares the machine's cgroups for containers.
pub(super) fn prepare() {
    if unified()
        && let Err(error) = controllers::enable(Path::new(CGROUPS))
    {
        tracing::warn!(
            %error,
            "cannot enable cgroup controllers: containers whose limits need them will not start"
        );
    }
}

/// The mounts that expose `cgroup` to its container, writable only if it is privileged. On v1 the
/// mount points are created in `bundle`.
///
/// # Errors
/// On an I/O error.
pub(super) fn view(bundle: &Path, cgroup: &str, privileged: bool) -> io::Result<Vec<Value>> {
    let access = if privileged { "rw" } else { "ro" };
    let mount = |target: &Path, kind: &str, source: &Path| {
        let mut options = vec!["nosuid", "noexec", "nodev", access];
        options.extend((kind == "bind").then_some("bind"));
        json!({"destination": target, "type": kind, "source": source, "options": options})
    };
    let root = Path::new(CGROUPS);
    if unified() {
        return Ok(vec![mount(root, "cgroup", Path::new("cgroup"))]);
    }
    let view_dir = bundle.join(VIEW);
    std::fs::create_dir_all(&view_dir)?;
    let mut mounts = vec![mount(root, "bind", &view_dir)];
    for entry in std::fs::read_dir(root)? {
        let entry = entry?;
        let name = entry.file_name();
        // Controllers that are mounted together have one directory, `cpu,cpuacct`, and links to it.
        if !name.to_string_lossy().split(',').all(|controller| V1.contains(&controller)) {
            continue;
        }
        if entry.file_type()?.is_symlink() {
            symlink(std::fs::read_link(entry.path())?, view_dir.join(&name))?;
        } else {
            std::fs::create_dir_all(view_dir.join(&name))?;
            mounts.push(mount(
                &root.join(&name),
                "bind",
                &entry.path().join(cgroup.trim_start_matches('/')),
            ));
        }
    }
    Ok(mounts)
}
