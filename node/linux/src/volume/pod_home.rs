//! The paths of one pod's volumes, which are those of a kubelet.
use super::layout::{Layout, path_component};
use crate::{memory_dir, tree};
use node::pod::spec::{HostPath, Volume};
use node::volume::VolumeError;
use std::path::{Path, PathBuf};

/// The directories with the volumes that the agent creates itself. Plug-ins have others.
const OWN: [&str; 6] = [
    "volumes/kubernetes.io~empty-dir",
    "volumes/kubernetes.io~configmap",
    "volumes/kubernetes.io~secret",
    "volumes/kubernetes.io~downward-api",
    "volumes/kubernetes.io~projected",
    "volumes/kubernetes.io~image",
];
/// Holds a symlink to each volume that a driver or a plug-in has published.
const PUBLISHED: &str = "published";
/// Holds a symlink for each claim, which leads to its entry in `PUBLISHED`.
pub(crate) const CLAIM_LINKS: &str = "claims";

pub(super) struct PodHome<'a> {
    layout: &'a Layout,
    pub(super) dir: PathBuf,
}

impl<'a> PodHome<'a> {
    pub(super) fn of(layout: &'a Layout, uid: &str) -> Result<Self, VolumeError> {
        Ok(Self { layout, dir: layout.pods().join(path_component(uid)?) })
    }

    pub(super) fn volume(&self, volume: &Volume) -> Result<PathBuf, VolumeError> {
        let kinds = [
            volume.empty_dir.is_some(),
            volume.config_map.is_some(),
            volume.secret.is_some(),
            volume.downward_api.is_some(),
            volume.projected.is_some(),
            volume.image.is_some(),
        ];
        let parent = match kinds.iter().position(|is_kind| *is_kind) {
            Some(index) => self.dir.join(OWN[index]),
            None => self.dir.join(PUBLISHED),
        };
        Ok(parent.join(path_component(&volume.name)?))
    }

    /// The directory with the files of a volume that the agent creates itself.
    pub(super) fn files(&self, volume: &Volume) -> Result<PathBuf, VolumeError> {
        let location = self.volume(volume)?;
        Ok(memory_dir::find(&location).unwrap_or(location))
    }

    /// Removes the volumes that are symlinks into memory.
    pub(super) fn free_memory(&self) -> Result<(), VolumeError> {
        for kind in OWN {
            for location in tree::entries(&self.dir.join(kind))? {
                if location.is_symlink() {
                    memory_dir::remove(&location)?;
                }
            }
        }
        Ok(())
    }

    /// The directory of the subPath bind mounts.
    pub(super) fn sub_paths(&self) -> PathBuf {
        self.dir.join("volume-subpaths")
    }

    /// The trees that are deleted with the pod. No plug-in mounts anything in them.
    pub(super) fn own_trees(&self) -> Vec<PathBuf> {
        OWN.iter().chain(&[PUBLISHED, CLAIM_LINKS]).map(|name| self.dir.join(name)).collect()
    }

    pub(super) fn host_path(&self, host: &HostPath) -> PathBuf {
        self.layout.redirect(Path::new(&host.path))
    }
}
