//! Applies `mountPropagation: Bidirectional` before the container starts. The runtime cannot do
//! that, because it runs in the shim's mount namespace, from which no mount reaches the host.
use super::mount_tree;
use crate::context::Context as _;
use crate::tree;
use nix::sched::{CloneFlags, setns};
use node::runtime::{Mount, Propagation};
use node::system_error::SystemError;
use std::fs::File;
use std::os::fd::OwnedFd;
use std::path::{Path, PathBuf};

/// `host` is the host's mount namespace. `pid` is the container's process, created but not yet
/// started.
///
/// # Errors
/// If a namespace cannot be entered or a mount cannot be changed.
pub(super) fn share(host: &File, pid: i32, mounts: &[Mount]) -> Result<(), SystemError> {
    if !mounts.iter().any(is_shared) {
        return Ok(());
    }
    let open = |path: &str| File::open(path).cannot_on("open", Path::new(path));
    let own = open("/proc/self/ns/mnt")?;
    let container = open(&format!("/proc/{pid}/ns/mnt"))?;
    let done = replace_mounts(host, &container, mounts);
    enter(&own).and(done)
}

/// Covers each shared mount with one that propagates to the host. That hides the mounts within it,
/// so those are mounted again.
///
/// These inner mounts must not propagate, because nothing would remove them from the host. So the
/// outer mount leaves its peer group until they are in place.
fn replace_mounts(host: &File, container: &File, mounts: &[Mount]) -> Result<(), SystemError> {
    let mut copies = Vec::new();
    for mount in mounts {
        enter(container)?;
        // A mount that a later one hides has no path in the container.
        let target = Path::new(&mount.target);
        let Some(target) = tree::if_present(target.canonicalize()).at(target)? else { continue };
        if is_shared(mount) {
            enter(host)?;
            // The copy is in the peer group of the host's mount.
            let copy = mount_tree::copy(&mount.source).cannot_on("share", &mount.source)?;
            if mount.read_only {
                mount_tree::make_read_only(&copy).cannot_on("protect", &mount.source)?;
            }
            let peer = mount_tree::copy(&mount.source).cannot_on("share", &mount.source)?;
            copies.push(Replacement { copy, target, peer: Some(peer) });
        } else if copies.iter().any(|outer| target.starts_with(&outer.target)) {
            let copy = mount_tree::copy(&target).cannot_on("keep", &target)?;
            copies.push(Replacement { copy, target, peer: None });
        }
    }

    enter(container)?;
    let mut separated = Vec::new();
    for (index, Replacement { copy, target, peer }) in copies.iter().enumerate() {
        mount_tree::attach(copy, target).cannot_on("mount a shared volume at", target)?;
        if let Some(peer) = peer
            && copies[index + 1..].iter().any(|inner| inner.target.starts_with(target))
        {
            mount_tree::make_private(copy).cannot_on("separate", target)?;
            separated.push((copy, peer, target));
        }
    }
    for (copy, peer, target) in separated {
        let action = "share a volume that has others within it, which needs Linux 5.15 and a \
                      shared mount on the host, at";
        mount_tree::join_peer_group(copy, peer).cannot_on(action, target)?;
    }
    Ok(())
}

/// A mount that will cover the one at `target`.
struct Replacement {
    copy: OwnedFd,
    target: PathBuf,
    /// For a shared mount, a second copy, which stays in the peer group of the host's mount.
    peer: Option<OwnedFd>,
}

fn is_shared(mount: &Mount) -> bool {
    mount.propagation == Propagation::Bidirectional
}

/// Enters a mount namespace. This process has one thread, so that affects no other code.
fn enter(namespace: &File) -> Result<(), SystemError> {
    setns(namespace, CloneFlags::CLONE_NEWNS).cannot("enter a mount namespace")
}
