//! Remembers the claims whose data this node has removed, as empty files `reclaimed/<claim uid>`.
//! A recovery can bring back such a claim, which must not get an empty directory then.
use crate::limits::RECLAIMED_CLAIMS_MAX;
use crate::volume::layout::path_component;
use api::typed::core_v1::PersistentVolume;
use api::volume_binding::local_path;
use rt::durable::{self, Readers};
use std::path::{Path, PathBuf};
use std::{fs, io};

const DIR: &str = "reclaimed";

/// Whether the data of the volume's claim was removed.
pub(super) fn contains(agent_dir: &Path, volume: PersistentVolume<'_>) -> io::Result<bool> {
    file(agent_dir, volume).map_or(Ok(false), |file| file.try_exists())
}

/// Refuses a static volume that was emptied after its claim had used it.
pub(super) fn check_not_recycled(agent_dir: &Path, volume: PersistentVolume<'_>) -> io::Result<()> {
    if local_path::node_of(volume.json()).is_some() || !contains(agent_dir, volume)? {
        return Ok(());
    }
    Err(io::Error::other(
        "a recovery has brought back this claim, but its volume was recycled since; delete the \
         claim and create it again",
    ))
}

/// Adds the volume's claim, and forgets the oldest one if there are too many.
pub(super) fn insert(agent_dir: &Path, volume: PersistentVolume<'_>) -> io::Result<()> {
    let Some(file) = file(agent_dir, volume) else { return Ok(()) };
    durable::create_directory(&agent_dir.join(DIR))?;
    durable::write(&file, &[], Readers::Owner)?;

    let all: Vec<_> = fs::read_dir(agent_dir.join(DIR))?.flatten().collect();
    if all.len() <= RECLAIMED_CLAIMS_MAX {
        return Ok(());
    }
    let oldest = all.iter().min_by_key(|one| one.metadata().and_then(|meta| meta.modified()).ok());
    oldest.map_or(Ok(()), |oldest| durable::remove(&oldest.path()))
}

fn file(agent_dir: &Path, volume: PersistentVolume<'_>) -> Option<PathBuf> {
    Some(agent_dir.join(DIR).join(path_component(volume.spec().claim_ref().uid()).ok()?))
}
