//! Applies `mountPropagation: Bidirectional` before the container starts. The runtime cannot do
//! that, because it runs in the shim's mount namespace, from which no mount reaches the host.
use super::mount_tree;
use crate::context::Context as _;
use nix::sched::{CloneFlags, setns};
use node::runtime::{Mount, Propagation};
use node::system_error::SystemError;
use std::fs::File;
use std::path::Path;

/// `host` is the host's mount namespace. `pid` is the container's process, created but not yet
/// started.
///
/// # Errors
/// If a namespace cannot be entered or a mount cannot be changed.
pub(super) fn share(host: &File, pid: i32, mounts: &[Mount]) -> Result<(), SystemError> {
    let shared = || mounts.iter().filter(|mount| mount.propagation == Propagation::Bidirectional);
    if shared().next().is_none() {
        return Ok(());
    }
    let open = |path: &str| File::open(path).cannot_on("open", Path::new(path));
    let own = open("/proc/self/ns/mnt")?;
    let container = open(&format!("/proc/{pid}/ns/mnt"))?;
    // This process has one thread, so `setns` affects no other code.
    let enter = |namespace: &File| {
        setns(namespace, CloneFlags::CLONE_NEWNS).cannot("enter a mount namespace")
    };

    let done = shared().try_for_each(|mount| {
        enter(host)?;
        // The copy is in the peer group of the host's mount.
        let copy = mount_tree::copy(&mount.source).cannot_on("share", &mount.source)?;
        if mount.read_only {
            mount_tree::make_read_only(&copy).cannot_on("protect", &mount.source)?;
        }
        enter(&container)?;
        let target = Path::new(&mount.target);
        mount_tree::attach(&copy, target).cannot_on("mount a shared volume at", target)
    });
    enter(&own).and(done)
}
