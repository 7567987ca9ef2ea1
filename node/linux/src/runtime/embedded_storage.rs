//! What the sandboxes of the embedded runtime have on disk: the files that containers can write,
//! and the images that they use. All functions block.
use super::{image_volumes, oci};
use crate::disk_usage;
use crate::image::store::ImageStore;
use crate::shim::protocol::{
    self, CONTAINER_FILE, CONTAINERS, ContainerRecord, SANDBOX_FILE, SandboxRecord,
};
use crate::tree;
use node::image::ImageError;
use node::pod::storage::DiskUsage;
use node::runtime::RuntimeError;
use node::system_error::SystemError;
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

/// The subdirectory of the agent's directory that holds the sandboxes.
pub(crate) const SANDBOXES: &str = "sandboxes";

/// Measures the sandboxes in these directories. Only the OCI engine has such files.
pub(super) fn disk_usage(sandboxes: &[PathBuf]) -> Result<DiskUsage, SystemError> {
    let mut usage = DiskUsage::default();
    for sandbox in sandboxes {
        for file in super::mounts::POD_FILES {
            usage.add_shared(disk_usage::of(&sandbox.join(file)));
        }
        for (dir, record) in containers(sandbox)? {
            for part in ["upper", image_volumes::DIR, oci::TERMINATION_FILE] {
                usage.add_container(&record.spec.name, disk_usage::of(&dir.join(part)));
            }
        }
    }
    Ok(usage)
}

/// Removes the layers and blobs that no image and no container below `root` needs.
pub(super) fn remove_unused_layers(images: &ImageStore, root: &Path) -> Result<usize, ImageError> {
    images.remove_unused(|| {
        let mut used = BTreeSet::new();
        for sandbox in tree::entries(root)? {
            used.extend(
                containers(&sandbox)?.into_iter().flat_map(|(_, record)| record.run.lowers),
            );
        }
        Ok(used)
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
pub(crate) fn pod_with_image(
    dir: &Path,
    matches: impl Fn(&str) -> bool,
) -> Result<Option<String>, SystemError> {
    for sandbox in tree::entries(&dir.join(SANDBOXES))? {
        if containers(&sandbox)?.iter().any(|(_, record)| matches(&record.spec.image))
            && let Some(SandboxRecord { spec, .. }) =
                protocol::read_record(&sandbox.join(SANDBOX_FILE))?
        {
            return Ok(Some(format!("{}/{}", spec.namespace, spec.name)));
        }
    }
    Ok(None)
}

/// The record of the container `id`, whose directory is `dir`.
pub(super) fn container_record(dir: &Path, id: &str) -> Result<ContainerRecord, RuntimeError> {
    protocol::read_record(&dir.join(CONTAINER_FILE))?
        .ok_or_else(|| RuntimeError::NotFound(format!("container {id} not found")))
}

/// The directory and the record of each container. A sandbox that has been removed has none.
pub(super) fn containers(sandbox: &Path) -> Result<Vec<(PathBuf, ContainerRecord)>, SystemError> {
    let mut found = Vec::new();
    for dir in tree::entries(&sandbox.join(CONTAINERS))? {
        let record = protocol::read_record(&dir.join(CONTAINER_FILE))?;
        found.extend(record.map(|record| (dir, record)));
    }
    Ok(found)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn layers_stay_while_the_record_of_a_container_is_unreadable() {
        let dir = tempfile::tempdir().expect("a directory");
        let images = ImageStore::open(dir.path(), Path::new("/none")).expect("opens");
        let layer = dir.path().join("layers").join("a".repeat(64));
        std::fs::create_dir_all(&layer).expect("a layer");
        let root = dir.path().join(SANDBOXES);
        let record = root.join("pod").join(CONTAINERS).join("web").join(CONTAINER_FILE);
        std::fs::create_dir_all(record).expect("a directory blocks the file");

        assert!(remove_unused_layers(&images, &root).is_err());
        assert!(layer.exists());
    }
}
