//! Creates the mount points of volumes that lie inside a read-only volume, where the runtime cannot
//! create them (kubelet: `MakeNestedMountpoints`).
//!
//! Inside an image volume, a read-only claim or a read-only `hostPath`, the mount point must exist
//! already, as in Kubernetes.
use super::subpath::{self, PointKind};
use super::{atomic_writer, mount};
use crate::context::Context as _;
use crate::limits::VOLUME_DEPTH_MAX;
use node::pod::spec::Volume;
use node::runtime::{Mount, Propagation};
use node::volume::{SubPathError, VolumeError};
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

/// One of a container's mounts, with its volume.
pub(super) struct MountedVolume<'a> {
    pub(super) mount: Mount,
    pub(super) volume: &'a Volume,
    /// The agent writes the volume's files.
    pub(super) projected: bool,
    pub(super) has_sub_path: bool,
}

/// Creates each mount point in the innermost volume around it. A read-only host path, claim or
/// image is never changed, so it must have the mount point already.
pub(super) fn make_mount_points(mounts: &[MountedVolume<'_>]) -> Result<(), VolumeError> {
    let by_target: BTreeMap<PathBuf, _> =
        mounts.iter().map(|one| (one.mount.clean_target(), one)).collect();
    for (target, inner) in &by_target {
        let mut parents = target.ancestors().skip(1).take(VOLUME_DEPTH_MAX);
        let around = parents
            .find_map(|parent| Some((by_target.get(parent)?, target.strip_prefix(parent).ok()?)));
        let Some((outer, path)) = around else { continue };
        let kind = if inner.mount.source.is_dir() { PointKind::Directory } else { PointKind::File };
        make(outer, path, kind).map_err(|source| VolumeError::MountPoint {
            path: target.clone(),
            volume: outer.volume.name.clone(),
            source,
        })?;
        isolate_earlier_mount(outer, path)?;
    }
    Ok(())
}

/// A CRI runtime lets a mount within a `Bidirectional` volume reach the host, where it outlives its
/// container. The next container mounts on top of it. That would propagate to the inner volume's
/// source, and stay there after the pod's end. So this stops the earlier mount's propagation.
///
/// Within a host path, the mount may be the machine's own, which must not be changed.
fn isolate_earlier_mount(outer: &MountedVolume<'_>, path: &Path) -> Result<(), VolumeError> {
    if outer.mount.propagation != Propagation::Bidirectional || outer.volume.host_path.is_some() {
        return Ok(());
    }
    let source = &outer.mount.source;
    let mount_point = source.canonicalize().at(source)?.join(path);
    if mount::is_listed(&mount_point)? {
        mount::stop_propagation(&mount_point)?;
    }
    Ok(())
}

fn make(outer: &MountedVolume<'_>, path: &Path, kind: PointKind) -> Result<(), SubPathError> {
    let source = &outer.mount.source;
    let projected = outer.projected;
    if projected && !outer.has_sub_path && !atomic_writer::is_internal(path) {
        atomic_writer::make_mount_point(source, path, kind).at(&source.join(path))?;
    } else if projected || (outer.mount.read_only && outer.volume.empty_dir.is_some()) {
        subpath::make_mount_point(source, path, kind)?;
    }
    Ok(())
}
