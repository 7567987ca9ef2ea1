//! `image` volumes: a read-only overlay of a local image's layers.
use super::mount;
use crate::context::Context as _;
use crate::image::layers::Layers;
use crate::privileges::may_mount;
use crate::{overlay, tree};
use node::volume::VolumeError;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};

/// `layers` are top first, or `None` if the image is not pulled yet. An existing volume is kept.
///
/// # Errors
/// If there are no layers or a system call fails.
pub(super) fn make(mount_point: &Path, layers: Option<&[PathBuf]>) -> Result<(), VolumeError> {
    let exists = if may_mount() { mount::mounted(mount_point)? } else { mount_point.is_dir() };
    if exists {
        return Ok(());
    }
    let layers = layers.filter(|layers| !layers.is_empty()).ok_or(VolumeError::ImageNotPulled)?;
    if may_mount() {
        mount::directory(mount_point, 0o755).at(mount_point)?;
        let mut lowers = layers.to_vec();
        // An overlay without an upper directory needs at least two lower ones.
        if lowers.len() == 1 {
            lowers.push(mount_point.with_file_name(".none"));
            mount::directory(&lowers[1], 0o755).at(mount_point)?;
        }
        match overlay::mount_volume(mount_point, &lowers) {
            Err(error) if error.kind() == ErrorKind::PermissionDenied => {}
            result => return Ok(result.cannot_on("mount at", mount_point)?),
        }
    }
    // Mounting is not allowed: copy the layers, and rename so that the volume appears atomically.
    let temporary = mount_point.with_file_name(format!(
        ".{}.new",
        mount_point.file_name().unwrap_or_default().to_string_lossy()
    ));
    tree::remove(&temporary).at(&temporary)?;
    Layers(layers).copy(Path::new("/"), &temporary).at(&temporary)?;
    Ok(rt::durable::commit(&temporary, mount_point).at(mount_point)?)
}
