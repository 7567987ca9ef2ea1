//! Keeps the directories of deleted volumes for a while, as `storage/.deleted/<volume>@<time>`, so
//! that `rutter restore` and `rutter recover` can bring back their data.
use crate::limits::{DELETED_VOLUMES_FREE_BYTES, DELETED_VOLUMES_FREE_PERCENT};
use crate::tree;
use api::kinds::core::persistent_volume::DELETED_DATA_KEPT;
use model::revision::Millis;
use node::volume::driver::Purge;
use parking_lot::Mutex;
use rt::durable;
use std::collections::BTreeSet;
use std::fs::{self, DirBuilder};
use std::io::{self, ErrorKind};
use std::os::unix::fs::{DirBuilderExt as _, MetadataExt as _};
use std::path::{Path, PathBuf};

/// No volume has this name.
const DIR: &str = ".deleted";
/// A directory gets this name before it is removed, so that a part of it never comes back.
const REMOVING: &str = ".removing";

#[derive(Debug)]
pub(super) struct DeletedVolumes {
    dir: PathBuf,
    agent_dir: PathBuf,
    /// Locked while `REMOVING` is used.
    purging: Mutex<()>,
}

struct Deleted {
    deleted_at: Millis,
    volume: String,
    path: PathBuf,
}

impl DeletedVolumes {
    pub(super) fn new(root: &Path, agent_dir: &Path) -> Self {
        Self { dir: root.join(DIR), agent_dir: agent_dir.to_owned(), purging: Mutex::default() }
    }

    /// Moves a volume's directory here.
    pub(super) fn keep(&self, volume: &str, path: &Path, now: Millis) -> io::Result<()> {
        DirBuilder::new().recursive(true).mode(0o700).create(&self.dir)?;
        durable::rename(path, &self.dir.join(format!("{volume}@{}", now.0)))
    }

    pub(super) fn contains(&self, volume: &str) -> io::Result<bool> {
        Ok(self.entries()?.iter().any(|entry| entry.volume == volume))
    }

    /// Moves the volume's last directory to `path`.
    pub(super) fn bring_back(&self, volume: &str, path: &Path) -> io::Result<()> {
        let Some(entry) = self.entries()?.into_iter().rfind(|entry| entry.volume == volume) else {
            return Err(io::Error::other(
                "the volume was restored, or is older than the node's last join, and this node no \
                 longer has its data; to start with an empty one, \
                 create the directory, or delete the claim and create it again",
            ));
        };
        durable::rename(&entry.path, path)
    }

    /// As `VolumeDriver::purge_oldest`.
    pub(super) fn purge_oldest(
        &self,
        purge: Purge,
        restored: &BTreeSet<String>,
    ) -> io::Result<bool> {
        let _guard = self.purging.lock();
        let removing = self.dir.join(REMOVING);
        tree::remove(&removing)?;
        let oldest = self.entries()?.into_iter().find(|entry| !restored.contains(&entry.volume));
        let Some(oldest) = oldest else { return Ok(false) };

        let is_due = match purge {
            Purge::Due(now) => {
                now.since(oldest.deleted_at) >= DELETED_DATA_KEPT || self.is_disk_short()?
            }
            Purge::Shortage => {
                fs::metadata(&self.dir)?.dev() == fs::metadata(&self.agent_dir)?.dev()
            }
        };
        if is_due {
            durable::rename(&oldest.path, &removing)?;
            tree::remove(&removing)?;
            tracing::info!(volume = oldest.volume, ?purge, "removed the data of a deleted volume");
        }
        Ok(is_due)
    }

    /// Oldest first.
    fn entries(&self) -> io::Result<Vec<Deleted>> {
        let listing = match fs::read_dir(&self.dir) {
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(Vec::new()),
            listing => listing?,
        };
        let mut entries = Vec::new();
        for entry in listing {
            let entry = entry?;
            if let Some((volume, time)) = entry.file_name().to_string_lossy().rsplit_once('@')
                && let Ok(time) = time.parse()
            {
                let deleted_at = Millis(time);
                let volume = volume.to_owned();
                entries.push(Deleted { deleted_at, volume, path: entry.path() });
            }
        }
        entries.sort_by_key(|entry| entry.deleted_at);
        Ok(entries)
    }

    fn is_disk_short(&self) -> io::Result<bool> {
        let disk = nix::sys::statvfs::statvfs(&self.dir)?;
        let bytes = |blocks: u64| blocks.saturating_mul(disk.fragment_size());
        let share = |total: u64| total / 100 * DELETED_VOLUMES_FREE_PERCENT;
        let bytes_min = share(bytes(disk.blocks())).min(DELETED_VOLUMES_FREE_BYTES);
        Ok(bytes(disk.blocks_available()) < bytes_min
            || disk.files_available() < share(disk.files()))
    }
}
