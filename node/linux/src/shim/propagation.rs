//! Applies `mountPropagation` before the container starts. libcontainer creates slave mounts, which
//! is `HostToContainer`; this module sets up `None` and `Bidirectional`.
use libcontainer::syscall::linux::{MOVE_MOUNT_F_EMPTY_PATH, MOVE_MOUNT_T_EMPTY_PATH};
use libcontainer::syscall::syscall::create_syscall;
use nix::fcntl::OFlag;
use nix::libc;
use nix::mount::{MsFlags, mount};
use nix::sched::{CloneFlags, setns};
use node::runtime::{Mount, Propagation};
use std::fs::File;
use std::os::fd::{AsFd as _, OwnedFd};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::Path;

/// `machine` is the host's mount namespace. `pid` is the container's process, created but not yet
/// started.
///
/// # Errors
/// If a namespace cannot be entered or a mount cannot be changed.
pub(super) fn apply(machine: &File, pid: i32, mounts: &[Mount]) -> Result<(), String> {
    if mounts.iter().all(|mount| mount.propagation == Propagation::HostToContainer) {
        return Ok(());
    }
    let open =
        |path: &str| File::open(path).map_err(|error| format!("cannot open {path}: {error}"));
    let (own, container) = (open("/proc/self/ns/mnt")?, open(&format!("/proc/{pid}/ns/mnt"))?);
    let enter = |namespace: &File| {
        setns(namespace, CloneFlags::CLONE_NEWNS)
            .map_err(|error| format!("cannot enter a mount namespace: {error}"))
    };
    // This process has one thread, so `setns` affects no other code.
    let done = enter(machine)
        .and_then(|()| mounts.iter().map(clone_shared_mount).collect::<Result<Vec<_>, _>>())
        .and_then(|copies| enter(&container).map(|()| copies))
        .and_then(|copies| {
            mounts.iter().zip(copies).try_for_each(|(mount, copy)| set_propagation(mount, copy))
        });
    enter(&own).and(done)
}

/// For a bidirectional volume, clones the host's mount into the same peer group.
fn clone_shared_mount(mount: &Mount) -> Result<Option<OwnedFd>, String> {
    if mount.propagation != Propagation::Bidirectional {
        return Ok(None);
    }
    let flags =
        libc::OPEN_TREE_CLOEXEC | libc::OPEN_TREE_CLONE | libc::AT_RECURSIVE.cast_unsigned();
    let copy = create_syscall().open_tree(libc::AT_FDCWD, mount.source.to_str(), flags);
    copy.map(Some)
        .map_err(|error| format!("cannot share the mount of {}: {error}", mount.source.display()))
}

fn set_propagation(mounted: &Mount, copy: Option<OwnedFd>) -> Result<(), String> {
    let target = Path::new(&mounted.target);
    let failed = |error: &dyn std::fmt::Display| {
        format!("cannot set the propagation of {}: {error}", target.display())
    };
    match (mounted.propagation, copy) {
        (Propagation::None, _) => {
            let none = None::<&str>;
            mount(none, target, none, MsFlags::MS_PRIVATE | MsFlags::MS_REC, none)
                .map_err(|error| failed(&error))
        }
        (_, Some(copy)) => {
            let mount_point =
                File::options().read(true).custom_flags(OFlag::O_PATH.bits()).open(target);
            let mount_point = mount_point.map_err(|error| failed(&error))?;
            let flags = MOVE_MOUNT_F_EMPTY_PATH | MOVE_MOUNT_T_EMPTY_PATH;
            let moved =
                create_syscall().move_mount(copy.as_fd(), None, mount_point.as_fd(), None, flags);
            moved.map_err(|error| failed(&error))
        }
        (_, None) => Ok(()),
    }
}
