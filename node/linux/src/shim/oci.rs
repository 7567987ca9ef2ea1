//! Sets up what the shim provides to an OCI runtime: the pod's namespaces, and each container's
//! overlay root. It needs the shim's single thread, because it forks and changes the working
//! directory.
use super::error::ShimError;
use super::pause;
use super::protocol::SandboxRecord;
use super::users::{self, PodUsers};
use crate::context::Context as _;
use crate::runtime::oci::PID_NAMESPACE_FILE;
use nix::mount::{MntFlags, MsFlags, mount, umount2};
use nix::sched::{CloneFlags, setns, unshare};
use rt::IgnoreError as _;
use std::path::{Path, PathBuf};

/// Moves the shim into the pod's namespaces: what is started from here inherits network, host name,
/// IPC and mounts.
pub(super) fn enter(
    dir: &Path,
    record: &SandboxRecord,
    users: Option<&PodUsers>,
) -> Result<(), ShimError> {
    let create = |kind, name| match users {
        Some(users) => users.unshare(kind, name),
        None => Ok(unshare(kind)?),
    };
    if let Some(netns) = &record.netns {
        let file = std::fs::File::open(netns).cannot("open the pod's network namespace")?;
        setns(file, CloneFlags::CLONE_NEWNET).cannot("enter the pod's network namespace")?;
    }
    if !record.spec.host_network {
        create(CloneFlags::CLONE_NEWUTS, "uts").cannot("create the pod's UTS namespace")?;
        nix::unistd::sethostname(&record.spec.hostname).cannot("set the pod's host name")?;
    }
    if !record.spec.host_ipc {
        create(CloneFlags::CLONE_NEWIPC, "ipc").cannot("create the pod's IPC namespace")?;
    }
    enter_mount_namespace(dir, record)?;
    if users.is_some() {
        PodUsers::mount_stage()?;
    }
    if record.spec.share_processes {
        pause::start(&dir.join(PID_NAMESPACE_FILE), &dir.join("shm"))?;
    }
    set_sysctls(record).map_err(ShimError::Oci)
}

/// With a separate mount namespace, the pod's mounts disappear when the shim exits or is killed.
pub(super) fn enter_mount_namespace(dir: &Path, record: &SandboxRecord) -> Result<(), ShimError> {
    unshare(CloneFlags::CLONE_NEWNS).cannot("create the pod's mount namespace")?;
    let none = None::<&str>;
    mount(none, "/", none, MsFlags::MS_REC | MsFlags::MS_SLAVE, none)
        .cannot("stop the pod's mounts from propagating to the host")?;
    if !record.spec.host_ipc {
        let flags = MsFlags::MS_NOSUID | MsFlags::MS_NODEV | MsFlags::MS_NOEXEC;
        mount(Some("shm"), &dir.join("shm"), Some("tmpfs"), flags, Some("mode=1777,size=65536k"))
            .cannot("mount the pod's shared memory")?;
    }
    Ok(())
}

/// Hides `/proc/sys/net/core` of the network namespace `netns` in the shim's mount namespace.
/// Debian 12's runsc refuses a namespace that has `rmem_default`, which newer kernels show in each.
pub(super) fn hide_core_sysctls(netns: &Path) -> Result<(), ShimError> {
    let open = |path: &Path| std::fs::File::open(path).cannot_on("open", path);
    let own = open(Path::new("/proc/self/ns/net"))?;
    setns(open(netns)?, CloneFlags::CLONE_NEWNET).cannot("enter the pod's network namespace")?;
    let core = Path::new("/proc/sys/net/core");
    if core.join("rmem_default").exists() {
        mount(Some("empty"), core, Some("tmpfs"), MsFlags::MS_RDONLY, None::<&str>)
            .cannot_on("hide", core)?;
    }
    Ok(setns(own, CloneFlags::CLONE_NEWNET).cannot("return to the host's network namespace")?)
}

fn set_sysctls(record: &SandboxRecord) -> Result<(), String> {
    if record.netns.is_some() {
        // Allow low ports and ping without root, as containerd does.
        std::fs::write("/proc/sys/net/ipv4/ip_unprivileged_port_start", "0")
            .ignore_error("without it the pod only has fewer rights");
        std::fs::write("/proc/sys/net/ipv4/ping_group_range", "0 2147483647")
            .ignore_error("without it the pod only has fewer rights");
    }
    for (name, value) in &record.spec.sysctls {
        let path = Path::new("/proc/sys").join(node::pod::sysctl::swap_separators(name));
        let of_ipc = ["kernel.shm", "kernel.msg", "kernel.sem", "fs.mqueue."];
        let own = name.starts_with("net.") && record.netns.is_some()
            || of_ipc.iter().any(|prefix| name.starts_with(prefix)) && !record.spec.host_ipc;
        if !own || name.contains("..") || name.contains("//") {
            return Err(format!(
                "sysctl {name} is not allowed: it does not belong to a namespace of the pod"
            ));
        }
        std::fs::write(&path, value)
            .or_else(|error| write_as(record.spec.first_host_id.ok_or(error)?, &path, value))
            .map_err(|error| format!("cannot set sysctl {name}: {error}"))?;
    }
    Ok(())
}

/// Only root of a pod's user namespace may write the sysctls of its IPC namespace.
fn write_as(user: u32, path: &Path, value: &str) -> std::io::Result<()> {
    nix::unistd::seteuid(user.into())?;
    let written = std::fs::write(path, value);
    nix::unistd::seteuid(0.into())?;
    written
}

pub(super) fn discard(dir: &Path) {
    users::discard(dir);
    umount2(&dir.join("rootfs"), MntFlags::MNT_DETACH)
        .ignore_error("the root is not mounted, or goes with the shim's mount namespace");
}

/// Mounts the root. The mount is `nodev` unless the container is privileged.
pub(super) fn mount_root(dir: &Path, lowers: &[PathBuf], privileged: bool) -> Result<(), String> {
    let flags = if privileged { MsFlags::empty() } else { MsFlags::MS_NODEV };
    crate::overlay::mount_root(dir, lowers, flags)
        .map_err(|error| format!("cannot mount {}: {error}", dir.join("rootfs").display()))
}
