//! Gives the files of a published volume to the pod's `fsGroup`.
//!
//! The policy `OnRootMismatch` always applies while another pod has the volume.
use super::mount;
use crate::tree;
use node::pod::spec::Pod;
use node::volume::plugin::Users;
use std::io;
use std::path::Path;

/// The policy is always `OnRootMismatch` while a pod has the volume, because its program may rely
/// on the modes that it has set.
pub(super) fn apply(path: &Path, pod: &Pod, users: Users) -> io::Result<()> {
    let security = &pod.spec.security_context;
    let Some(group) = security.fs_group.filter(|_| mount::is_root()) else { return Ok(()) };
    let lenient = security.fs_group_change_policy == "OnRootMismatch" || users == Users::Running;
    if lenient && tree::has_group(&std::fs::metadata(path)?, group) {
        return Ok(());
    }
    tree::set_group(&path.canonicalize()?, group)
}
