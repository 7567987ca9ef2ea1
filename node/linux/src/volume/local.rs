//! The driver of volumes that are directories of this node: those of the built-in provisioner, and
//! static `local` and `hostPath` volumes.
//!
//! It deletes only directories in its own root that are named after their volume, whatever path the
//! object gives.
//!
//! It recycles neither the node's own directory nor system directories such as `/etc` and
//! `/var/lib`.
mod backup;
mod copies;
mod deleted;
mod mount_options;
mod pod_mounts;
mod reclaimed;
pub mod saved;

use super::layout::{KUBELET_DIR, Layout, path_component};
use super::{empty_dir, fs_group, host_path, mount};
use crate::limits::VOLUME_FREE_BYTES_MIN;
use crate::tree::{self, ignore_missing};
use api::kinds::core::persistent_volume::{restored_node, source_name};
use api::typed::ReclaimPolicy;
use api::typed::core_v1::PersistentVolume;
use deleted::DeletedVolumes;
use futures::future::BoxFuture;
use messages::volume_copy::CopyStep;
use nix::mount::MsFlags;
use node::volume::{DriverError, ReclaimRefusal, VolumeError};

use api::volume_binding::local_path;
use node::pod::spec::{HostPath, Pod};
use node::pod::storage::FileUsage;
use node::volume::driver::{DriverFuture, Purge, VolumeDriver};
use node::volume::plugin::Users;
use parking_lot::Mutex;
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File};
use std::io::{self, ErrorKind};
use std::os::unix::fs::{FileTypeExt as _, MetadataExt as _};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use tokio::sync::OwnedMutexGuard;

/// The root of the provisioned volumes, in the agent's directory.
pub const DIR: &str = "storage";
/// Holds an empty file `<pod uid>/<volume>` for each published volume. It is outside the root,
/// which may be on another disk: if that disk hangs or is not mounted, the agent still knows the
/// pods that have data there.
const PUBLISHED: &str = "published";
/// Holds an empty file for each provisioned directory. If such a directory is missing, its disk is
/// probably not mounted, and an empty one must not replace it.
const PROVISIONED: &str = "provisioned";
/// `Recycle` empties no directory in these trees.
const SYSTEM_TREES: [&str; 12] = [
    "/bin",
    "/boot",
    "/dev",
    "/etc",
    "/lib",
    "/lib64",
    "/proc",
    "/run",
    "/sbin",
    "/sys",
    "/usr",
    KUBELET_DIR,
];
/// `Recycle` empties neither these directories nor their parents.
const SYSTEM_DIRS: [&str; 8] =
    ["/home", "/mnt", "/opt", "/root", "/srv", "/tmp", "/var/lib", "/var/log"];

/// Stores each provisioned volume as `storage/<volume>` in the agent's directory.
#[derive(Debug)]
pub struct LocalDriver {
    agent_dir: PathBuf,
    root: PathBuf,
    deleted: DeletedVolumes,
    /// Set if volumes are also mounted in their pods' directories.
    layout: Option<Layout>,
    /// By volume name. A volume is never published while it is being reclaimed.
    locks: Mutex<BTreeMap<String, Arc<tokio::sync::Mutex<()>>>>,
    copies: copies::Copies,
}

impl LocalDriver {
    /// `agent_dir` must be canonical. The root is created with the first volume; it may be a mount
    /// point or a symlink.
    #[must_use]
    pub fn new(agent_dir: &Path) -> Self {
        let root = agent_dir.join(DIR);
        let deleted = DeletedVolumes::new(&root, agent_dir);
        Self {
            agent_dir: agent_dir.to_owned(),
            root,
            deleted,
            layout: None,
            locks: Mutex::default(),
            copies: copies::Copies::default(),
        }
    }

    /// Also mounts each `local` volume where a kubelet does, if this process may.
    #[must_use]
    pub fn with_mounts(self) -> Self {
        Self { layout: crate::privileges::may_mount().then(|| Layout::of(&self.agent_dir)), ..self }
    }

    fn lock(&self, name: &str) -> impl Future<Output = OwnedMutexGuard<()>> + use<> {
        let mut locks = self.locks.lock();
        locks.retain(|_, lock| Arc::strong_count(lock) > 1);
        locks.entry(name.to_owned()).or_default().clone().lock_owned()
    }

    /// Returns the volume's name and directory.
    fn locate<'a>(&self, volume: PersistentVolume<'a>) -> Result<(&'a str, PathBuf), DriverError> {
        let name = path_component(volume.metadata().name())?;
        let host = volume.spec().host_path().present();
        let path = Path::new(host.map_or(volume.spec().local().path(), |host| host.path()));
        match local_path::node_of(volume.json()) {
            Some(_) => Ok((name, self.root.join(name))),
            None if path.is_absolute() => Ok((name, path.to_owned())),
            None => {
                Err(DriverError::RelativePath { path: path.to_owned(), volume: name.to_owned() })
            }
        }
    }

    fn is_published(&self, name: &str) -> io::Result<bool> {
        Ok(!users(&self.agent_dir, name)?.is_empty())
    }

    /// Prepares a `local` volume for a pod that has not used it yet.
    fn prepare(
        &self,
        volume: PersistentVolume<'_>,
        name: &str,
        path: &Path,
        writer: Option<&Pod>,
    ) -> io::Result<()> {
        // A full disk may have prevented the record, so the kept directories count too.
        let is_named_after_claim =
            name.strip_prefix("pvc-") == Some(volume.spec().claim_ref().uid());
        let was_reclaimed = reclaimed::contains(&self.agent_dir, volume)?
            || is_named_after_claim && self.deleted.contains(name)?;
        let marks = self.agent_dir.join(PROVISIONED);
        if local_path::node_of(volume.json()).is_some() && !marks.join(name).try_exists()? {
            if restored_node(volume.json()).is_none() && !was_reclaimed {
                empty_dir::directory(path, None)?;
            } else if !path.try_exists()? {
                self.deleted.bring_back(name, path)?;
            }
            // A program that syncs its files expects them to survive a power loss.
            File::open(&self.root)?.sync_all()?;
            fs::create_dir_all(&marks)?;
            File::create(marks.join(name))?;
            File::open(&self.agent_dir)?.sync_all()?;
        }
        let meta = fs::metadata(path)?;
        if volume.spec().volume_mode() == "Block" {
            return Ok(());
        }
        if !meta.is_dir() {
            return Err(ErrorKind::NotADirectory.into());
        }
        if local_path::node_of(volume.json()).is_none() {
            reclaimed::assign(&self.agent_dir, name, volume)?;
        }
        let Some(pod) = writer.filter(|pod| pod.spec.security_context.fs_group.is_some()) else {
            return Ok(());
        };
        fs_group::apply(
            path,
            pod,
            if self.is_published(name)? { Users::Running } else { Users::None },
        )
    }

    /// Deletes or empties the directory. The inner error says why its data must stay.
    fn remove_data(
        &self,
        volume: PersistentVolume<'_>,
        name: &str,
        path: &Path,
    ) -> io::Result<Result<(), ReclaimRefusal>> {
        let provisioned = local_path::node_of(volume.json()).is_some();
        let delete = match volume.spec().persistent_volume_reclaim_policy() {
            ReclaimPolicy::Delete if provisioned => true,
            ReclaimPolicy::Recycle => false,
            _ => return Ok(Err(ReclaimRefusal::Policy)),
        };
        if self.is_published(name)? {
            return Ok(Err(ReclaimRefusal::InUse));
        }
        let mark = self.agent_dir.join(PROVISIONED).join(name);
        if provisioned && !mark.try_exists()? && !path.try_exists()? {
            return Ok(Ok(()));
        }
        // Any other missing directory is an error, because its data may return with its disk.
        let real = path.canonicalize()?;
        if real != if provisioned { self.root.canonicalize()?.join(name) } else { path.to_owned() }
        {
            return Ok(Err(ReclaimRefusal::Symlink));
        }
        if !provisioned && self.is_protected(&real) {
            return Ok(Err(ReclaimRefusal::Protected));
        }
        // A recycled volume may be a whole disk.
        if mount::below(&real)
            .map_err(io::Error::other)?
            .iter()
            .any(|(_, itself)| delete || !itself)
        {
            return Ok(Err(ReclaimRefusal::NestedMount));
        }
        // A full disk must not prevent the removal that frees it.
        if let Err(error) = reclaimed::insert(&self.agent_dir, name, volume) {
            tracing::warn!(volume = name, %error, "cannot record a volume's removal; continuing");
        }
        if delete {
            ignore_missing(fs::remove_file(mark))?;
            if !local_path::keeps_deleted_data(volume.json()) {
                tree::remove(&real)?;
            } else if let Err(error) = self.deleted.keep(name, &real, rt::wall()) {
                tracing::warn!(volume = name, %error, "keeping the data failed; removing it");
                tree::remove(&real)?;
            }
        } else {
            tree::empty(&real)?;
        }
        // After a power loss, the next claim must not find the old files.
        File::open(if delete { &self.root } else { &real })?.sync_all()?;
        reclaimed::unassign(&self.agent_dir, name).map(Ok)
    }

    fn is_protected(&self, dir: &Path) -> bool {
        let own = [
            self.agent_dir.clone(),
            self.root.canonicalize().unwrap_or_else(|_| self.root.clone()),
        ];
        let mut trees = SYSTEM_TREES.iter().map(Path::new).chain(own.iter().map(PathBuf::as_path));
        trees.any(|tree| dir.starts_with(tree) || tree.starts_with(dir))
            || SYSTEM_DIRS.iter().any(|system| Path::new(system).starts_with(dir))
    }
}

/// The uids of the pods that have the volume.
fn users(agent_dir: &Path, volume: &str) -> io::Result<Vec<String>> {
    let mut uids = Vec::new();
    let Some(pods) = tree::if_present(fs::read_dir(agent_dir.join(PUBLISHED)))? else {
        return Ok(uids);
    };
    for pod in pods {
        let pod = pod?;
        if pod.path().join(volume).try_exists()? {
            uids.push(pod.file_name().to_string_lossy().into_owned());
        }
    }
    Ok(uids)
}

impl VolumeDriver for LocalDriver {
    fn supports(&self, volume: &Value) -> bool {
        matches!(source_name(volume), "hostPath" | "local")
    }

    fn publish<'a>(
        &'a self,
        volume: &'a Value,
        pod: &'a Pod,
        read_only: bool,
    ) -> DriverFuture<'a, PathBuf> {
        Box::pin(async move {
            let volume = PersistentVolume::new(volume);
            let (name, mut path) = self.locate(volume)?;
            let _guard = self.lock(name).await;
            let has_files =
                volume.spec().local().present().is_some() && volume.spec().volume_mode() != "Block";
            let layout = if has_files { self.layout.as_ref() } else { None };

            // `mount` applies the options of a disk. Those of a directory are a bind mount's flags.
            let mut flags = MsFlags::empty();
            if let Some(layout) = layout
                && path.metadata().is_ok_and(|meta| meta.file_type().is_block_device())
            {
                path = pod_mounts::add(layout, &pod.metadata.uid, volume, &path, read_only).await?;
            } else if volume.spec().volume_mode() != "Block" {
                flags = mount_options::flags(volume)?;
            }
            if layout.is_none() && !flags.is_empty() {
                return Err(DriverError::NotMounted { volume: name.to_owned() });
            }
            let read_only = read_only || flags.contains(MsFlags::MS_RDONLY);

            let marks = self.agent_dir.join(PUBLISHED).join(path_component(&pod.metadata.uid)?);
            let mark = marks.join(name);
            let failed = |error| VolumeError::disk(&path, error);
            reclaimed::check_not_recycled(&self.agent_dir, volume).map_err(failed)?;
            if let Some(host) = volume.spec().host_path().present() {
                // As in Kubernetes, an fsGroup does not apply to a hostPath.
                host_path::check(&HostPath {
                    path: host.path().into(),
                    kind: host.r#type().into(),
                })
                .map_err(VolumeError::from)?;
                if !mark.try_exists().map_err(failed)? {
                    reclaimed::assign(&self.agent_dir, name, volume).map_err(failed)?;
                }
            } else if mark.try_exists().map_err(failed)? {
                fs::metadata(&path).map_err(failed)?;
            } else {
                self.prepare(volume, name, &path, (!read_only).then_some(pod)).map_err(failed)?;
            }
            fs::create_dir_all(&marks)
                .and_then(|()| File::create(&mark))
                .map_err(|error| VolumeError::disk(&self.agent_dir, error))?;
            if let Some(layout) = layout {
                let uid = &pod.metadata.uid;
                let target = pod_mounts::add(layout, uid, volume, &path, read_only).await?;
                if !flags.is_empty() {
                    mount::add_flags(&target, flags).map_err(VolumeError::from)?;
                    return Ok(target);
                }
            }
            Ok(path)
        })
    }

    fn unpublish<'a>(&'a self, pod_uid: &'a str) -> DriverFuture<'a, ()> {
        Box::pin(async move {
            if let Some(layout) = &self.layout {
                pod_mounts::remove(layout, pod_uid)?;
            }
            let marks = self.agent_dir.join(PUBLISHED).join(path_component(pod_uid)?);
            tree::remove(&marks).map_err(|error| VolumeError::disk(&marks, error))?;
            Ok(())
        })
    }

    fn pods(&self) -> Vec<String> {
        tree::names_or_warn(&self.agent_dir.join(PUBLISHED))
    }

    fn check<'a>(&'a self, volume: &'a Value) -> DriverFuture<'a, ()> {
        Box::pin(async move {
            let (_, path) = self.locate(PersistentVolume::new(volume))?;
            let disk = nix::sys::statvfs::statvfs(&path)
                .map_err(|error| VolumeError::disk(&path, error))?;
            let bytes = |blocks: u64| blocks.saturating_mul(disk.fragment_size());
            let full = bytes(disk.blocks_available())
                < VOLUME_FREE_BYTES_MIN.min(bytes(disk.blocks()) / 100)
                || (disk.files() > 0 && disk.files_available() == 0);
            let writable = !disk.flags().contains(nix::sys::statvfs::FsFlags::ST_RDONLY);
            if full && writable {
                Err(VolumeError::disk(&path, ErrorKind::StorageFull).into())
            } else {
                Ok(())
            }
        })
    }

    fn usage(&self) -> BTreeMap<String, FileUsage> {
        let device = |dir: &Path| fs::metadata(dir).ok().map(|meta| meta.dev());
        let mut usage = BTreeMap::new();
        for name in tree::names_or_warn(&self.root) {
            let path = self.root.join(&name);
            if device(&path) == device(&self.agent_dir) {
                usage.insert(name, crate::disk_usage::of(&path));
            }
        }
        usage
    }

    fn reclaim<'a>(&'a self, volume: &'a Value) -> DriverFuture<'a, ()> {
        Box::pin(async move {
            let volume = PersistentVolume::new(volume);
            let (name, path) = self.locate(volume)?;
            let _guard = self.lock(name).await;
            let removed = self.remove_data(volume, name, &path);
            let removed = removed.map_err(|error| VolumeError::disk(&path, error))?;
            removed.map_err(|reason| DriverError::NotReclaimed { path, reason })
        })
    }

    fn keeps_deleted_data(&self) -> bool {
        true
    }

    fn purge_oldest(&self, purge: Purge, restored: &BTreeSet<String>) -> bool {
        self.deleted.purge_oldest(purge, restored).unwrap_or_else(|error| {
            tracing::warn!(%error, "removing the data of a deleted volume failed; will retry");
            false
        })
    }

    fn copy(&self, step: CopyStep) -> Option<BoxFuture<'_, io::Result<Vec<u8>>>> {
        Some(Box::pin(self.serve(step)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_volume_without_a_pod_is_measured() {
        let dir = tempfile::tempdir().expect("a directory");
        let driver = LocalDriver::new(dir.path());
        assert!(driver.usage().is_empty());
        fs::create_dir_all(driver.root.join("left")).expect("creates");
        fs::write(driver.root.join("left/file"), "data").expect("writes");
        assert_eq!(driver.usage()["left"].inodes, 2);
    }

    #[test]
    fn directories_of_the_system_and_the_agent_are_not_recycled() {
        let protected =
            |dir: &str| LocalDriver::new(Path::new("/data/rutter/n1")).is_protected(Path::new(dir));
        assert!(
            ["/", "/etc/ssl", "/var", "/var/lib", "/home", "/data", "/data/rutter/n1/images"]
                .into_iter()
                .all(protected)
        );
        assert!(!["/mnt/disk1", "/data/db", "/var/lib/db", "/library"].into_iter().any(protected));
    }
}
