//! `image` volumes: a read-only overlay of a local image's layers.
use super::mount;
use crate::context::Context as _;
use crate::runtime::process;
use nix::fcntl::OFlag;
use node::volume::VolumeError;
use std::fs::File;
use std::io;
use std::os::fd::AsRawFd as _;
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};

/// `layers` are top first, or `None` if the image is not pulled yet. An existing volume is kept.
///
/// # Errors
/// If there are no layers or a system call fails.
pub(super) fn make(mount_point: &Path, layers: Option<&[PathBuf]>) -> Result<(), VolumeError> {
    let exists = if mount::is_root() { mount::mounted(mount_point)? } else { mount_point.is_dir() };
    if exists {
        return Ok(());
    }
    let layers = layers.filter(|layers| !layers.is_empty()).ok_or(VolumeError::ImageNotPulled)?;
    if mount::is_root() {
        mount::directory(mount_point, 0o755).at(mount_point)?;
        // An overlay without an upper directory needs at least two lower ones.
        let none = mount_point.with_file_name(".none");
        mount::directory(&none, 0o755).at(mount_point)?;
        let opened =
            layers.iter().chain([&none]).map(|layer| open(layer)).collect::<io::Result<Vec<_>>>();
        // Use descriptors, because full paths may not fit into one page of mount options.
        let opened = opened.at(mount_point)?;
        let lowers: Vec<String> =
            opened.iter().map(|layer| format!("/proc/self/fd/{}", layer.as_raw_fd())).collect();
        if mount::overlay(mount_point, &lowers)? {
            return Ok(());
        }
    }
    // Mounting is not allowed: copy the layers, and rename so that the volume appears atomically.
    let temporary = mount_point.with_file_name(format!(
        ".{}.new",
        mount_point.file_name().unwrap_or_default().to_string_lossy()
    ));
    let copied = layers.iter().rev().try_for_each(|layer| process::merge(layer, &temporary));
    copied.and_then(|()| std::fs::rename(&temporary, mount_point)).at(mount_point)?;
    Ok(())
}

fn open(layer: &Path) -> io::Result<File> {
    File::options().read(true).custom_flags(OFlag::O_PATH.bits()).open(layer)
}
