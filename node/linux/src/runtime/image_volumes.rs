//! The `VOLUME`s of an image. Each must exist and be writable, even if the container's root is
//! read-only. They are unrelated to the `image` volumes of a pod.
//!
//! containerd mounts each of them. Rutter mounts only those that need it, and none within a volume
//! of the pod, because a copy costs time and space, and a mount within a claim would hide its data.
use crate::context::Context as _;
use crate::image::Image;
use crate::image::layers::{Follow, Layers};
use crate::limits::IMAGE_VOLUMES_MAX;
use node::runtime::{ContainerSpec, Mount, RuntimeError};
use std::path::Path;

/// Holds the volumes in a container's directory.
pub(super) const DIR: &str = "volumes";

/// Adds a mount for each volume that the container's root does not provide. Its source is a copy of
/// the image's directory, in the container's directory `dir`.
pub(super) fn add(spec: &mut ContainerSpec, image: &Image, dir: &Path) -> Result<(), RuntimeError> {
    if image.config.volumes.len() > IMAGE_VOLUMES_MAX {
        let message = format!("the image has more than {IMAGE_VOLUMES_MAX} volumes");
        return Err(RuntimeError::Config(message));
    }

    let layers = Layers(&image.lowers);
    for (number, volume) in image.config.volumes.keys().enumerate() {
        let volume = Path::new("/").join(volume);
        let resolved = layers.resolve(&volume, Follow::All).cannot("find a volume of the image")?;
        let target = Path::new("/").join(&resolved.path);
        let is_mounted =
            |mount: &Mount| volume.starts_with(&mount.target) || target.starts_with(&mount.target);
        let is_needed = match resolved.node {
            Some(node) => spec.read_only_root && node.meta.is_dir() && target.parent().is_some(),
            None => true,
        };
        let is_of_runtime = ["/dev", "/proc", "/sys"].iter().any(|top| target.starts_with(top));
        if !is_needed || is_of_runtime || spec.mounts.iter().any(is_mounted) {
            continue;
        }

        let source = dir.join(DIR).join(number.to_string());
        std::fs::create_dir_all(dir.join(DIR))
            .and_then(|()| layers.copy(&target, &source))
            .cannot_on("copy the image's volume", &target)?;
        // The pod's own mounts may lie within this one, so they come later.
        let target = target.to_string_lossy().into_owned();
        spec.mounts.insert(0, Mount { source, target, ..Mount::default() });
    }
    Ok(())
}
