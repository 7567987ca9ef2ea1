//! What the sandboxes of the embedded runtime have on disk: the files that containers can write,
//! and the images that they use. All functions block.
use super::{image_volumes, oci};
use crate::disk_usage;
use crate::image::store::ImageStore;
use crate::shim::protocol::{
    self, CONTAINER_FILE, CONTAINERS, ContainerRecord, SANDBOX_FILE, SandboxRecord,
};
use node::image::ImageError;
use node::pod::storage::DiskUsage;
use node::runtime::RuntimeError;
use std::path::{Path, PathBuf};

/// The subdirectory of the agent's directory that holds the sandboxes.
pub(crate) const SANDBOXES: &str = "sandboxes";

/// Measures the sandboxes in these directories. Only the OCI engine has such files.
pub(super) fn disk_usage(sandboxes: &[PathBuf]) -> DiskUsage {
    let mut usage = DiskUsage::default();
    for sandbox in sandboxes {
        for file in oci::POD_FILES {
            usage.add_shared(disk_usage::of(&sandbox.join(file)));
        }
        for (dir, record) in containers(sandbox) {
            for part in ["upper", image_volumes::DIR, oci::TERMINATION_FILE] {
                usage.add_container(&record.spec.name, disk_usage::of(&dir.join(part)));
            }
        }
    }
    usage
}

/// Removes the layers and blobs that no image and no container below `root` needs.
pub(super) fn remove_unused_layers(images: &ImageStore, root: &Path) -> Result<usize, ImageError> {
    images.remove_unused(|| {
        let records = entries(root).flat_map(|sandbox| containers(&sandbox));
        records.flat_map(|(_, record)| record.run.lowers).collect()
    })
}

pub(crate) fn remove_image(
    images: &ImageStore,
    root: &Path,
    name: &str,
) -> Result<(), RuntimeError> {
    let removed = images.remove(name).and_then(|()| remove_unused_layers(images, root));
    removed.map(drop).map_err(RuntimeError::ImageStore)
}

/// The `namespace/name` of a pod of the agent in `dir` that has a container with a matching image.
pub(crate) fn pod_with_image(dir: &Path, matches: impl Fn(&str) -> bool) -> Option<String> {
    let sandbox = entries(&dir.join(SANDBOXES))
        .find(|sandbox| containers(sandbox).any(|(_, record)| matches(&record.spec.image)))?;
    let SandboxRecord { spec, .. } = protocol::read_file(&sandbox.join(SANDBOX_FILE)).ok()?;
    Some(format!("{}/{}", spec.namespace, spec.name))
}

fn containers(sandbox: &Path) -> impl Iterator<Item = (PathBuf, ContainerRecord)> + use<> {
    entries(&sandbox.join(CONTAINERS)).filter_map(|dir| {
        let record = protocol::read_file(&dir.join(CONTAINER_FILE)).ok()?;
        Some((dir, record))
    })
}

/// A directory may be removed at any time, and then has no entries.
fn entries(dir: &Path) -> impl Iterator<Item = PathBuf> + use<> {
    std::fs::read_dir(dir).into_iter().flatten().flatten().map(|entry| entry.path())
}
