//! `emptyDir` volumes on disk or in memory. An existing volume is never changed, not even its mode.
//!
//! A node that may not mount cannot enforce the `sizeLimit` of a volume in memory, so it refuses
//! one that has such a limit.
use super::mount;
use crate::context::Context as _;
use crate::{memory_dir, tree};
use node::pod::resources::thousandths;
use node::pod::spec::{EmptyDir, Quantity};
use node::volume::VolumeError;
use std::io;
use std::path::Path;

/// Only the owner of a file may delete it. A tmpfs has this bit by default, and the kubelet keeps
/// it.
const STICKY: u32 = 0o1000;

/// Creates an emptyDir volume. One in memory is no larger than `memory_bytes_max`, if mounting is
/// allowed.
///
/// # Errors
/// If the medium is unsupported, the size limit is invalid, or a system call fails.
pub(super) fn make(
    mount_point: &Path,
    empty: &EmptyDir,
    group: Option<u32>,
    memory_bytes_max: Option<u64>,
) -> Result<(), VolumeError> {
    let made = || directory(mount_point, group).at(mount_point);
    match empty.medium.as_str() {
        "" => Ok(made()?),
        "Memory" => {
            let limit = empty.size_limit.as_ref().map(bytes).transpose()?;
            let limit = limit.into_iter().chain(memory_bytes_max).filter(|bytes| *bytes > 0).min();
            if !mount_point.is_symlink() {
                made()?;
                if mount::mounted(mount_point)?
                    || mount::tmpfs(mount_point, mode(group) | STICKY, group, limit)?
                {
                    return Ok(());
                }
                // Only a mount has a size limit. And data that is on disk already must stay there.
                if empty.size_limit.is_some() || !tree::entries(mount_point)?.is_empty() {
                    return Err(VolumeError::UnsupportedMedium("Memory".into()));
                }
            }
            if memory_dir::find(mount_point).is_none() {
                let dir = memory_dir::create(mount_point)?;
                set_access(&dir, group).at(&dir)?;
            }
            Ok(())
        }
        medium => Err(VolumeError::UnsupportedMedium(medium.to_owned())),
    }
}

fn bytes(limit: &Quantity) -> Result<u64, VolumeError> {
    let bytes = thousandths(limit).and_then(|limit| u64::try_from(limit / 1_000).ok());
    bytes.ok_or(VolumeError::InvalidSizeLimit)
}

/// Writable by any user. With `fsGroup`, new files inherit the group.
fn mode(group: Option<u32>) -> u32 {
    if group.is_some() { 0o2777 } else { 0o777 }
}

/// Creates the directory under a temporary name and renames it, so that it never has a wrong owner
/// or mode.
pub(super) fn directory(mount_point: &Path, group: Option<u32>) -> io::Result<()> {
    match std::fs::symlink_metadata(mount_point) {
        Ok(meta) if meta.is_dir() => return Ok(()),
        Ok(_) => return Err(io::ErrorKind::NotADirectory.into()),
        Err(error) if error.kind() == io::ErrorKind::NotFound => {}
        Err(error) => return Err(error),
    }
    let name = mount_point.file_name().unwrap_or_default().to_string_lossy();
    let temporary = mount_point.with_file_name(format!(".{name}.new"));
    mount::directory(&temporary, 0o755)?;
    set_access(&temporary, group)?;
    std::fs::rename(&temporary, mount_point)
}

fn set_access(dir: &Path, group: Option<u32>) -> io::Result<()> {
    if group.is_some() {
        std::os::unix::fs::lchown(dir, None, group)?;
    }
    mount::directory(dir, mode(group))
}
