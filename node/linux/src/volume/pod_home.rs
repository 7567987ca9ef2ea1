//! The paths of one pod's volumes: those of a kubelet, or those of an earlier version of Rutter if
//! that has set up the pod.
use super::layout::{Layout, path_component};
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

pub(super) struct PodHome<'a> {
    layout: &'a Layout,
    pub(super) dir: PathBuf,
    /// The volumes are the entries of `dir`.
    pub(super) is_earlier: bool,
}

impl<'a> PodHome<'a> {
    pub(super) fn of(layout: &'a Layout, uid: &str) -> Result<Self, VolumeError> {
        let earlier = layout.earlier_volumes().join(path_component(uid)?);
        let is_earlier = earlier.symlink_metadata().is_ok();
        let dir = if is_earlier { earlier } else { layout.pods().join(uid) };
        Ok(Self { layout, dir, is_earlier })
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
            _ if self.is_earlier => self.dir.clone(),
            Some(index) => self.dir.join(OWN[index]),
            None => self.dir.join(PUBLISHED),
        };
        Ok(parent.join(path_component(&volume.name)?))
    }

    /// The directory of the subPath bind mounts.
    pub(super) fn sub_paths(&self) -> PathBuf {
        self.dir.join(if self.is_earlier { ".subpaths" } else { "volume-subpaths" })
    }

    /// The trees that are deleted with the pod. No plug-in mounts anything in them.
    pub(super) fn own_trees(&self) -> Vec<PathBuf> {
        if self.is_earlier {
            return vec![self.dir.clone()];
        }
        OWN.iter().chain(&[PUBLISHED]).map(|name| self.dir.join(name)).collect()
    }

    pub(super) fn host_path(&self, host: &HostPath) -> PathBuf {
        let path = Path::new(&host.path);
        if self.is_earlier { path.to_owned() } else { self.layout.redirect(path) }
    }
}
