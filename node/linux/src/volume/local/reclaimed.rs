//! Remembers the claims whose data this node has removed, as empty files `reclaimed/<claim uid>`.
//! A recovery can bring back such a claim, which must not get an empty directory then.
//!
//! A recovery can also lose the claim whose files a static volume still holds. So `claims/<volume>`
//! has the uid of that claim, until the volume is recycled.
use crate::limits::RECLAIMED_CLAIMS_MAX;
use crate::tree::ignore_missing;
use crate::volume::layout::path_component;
use api::typed::ReclaimPolicy;
use api::typed::core_v1::PersistentVolume;
use api::volume_binding::local_path;
use rt::durable::{self, Readers};
use std::path::{Path, PathBuf};
use std::{fs, io};

const DIR: &str = "reclaimed";
const CLAIMS: &str = "claims";

/// Whether the data of the volume's claim was removed.
pub(super) fn contains(agent_dir: &Path, volume: PersistentVolume<'_>) -> io::Result<bool> {
    file(agent_dir, volume.spec().claim_ref().uid()).map_or(Ok(false), |file| file.try_exists())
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

/// Records that the static volume `name` holds the files of its claim. Refuses a volume
/// that still holds another claim's files, although its policy is `Recycle`.
pub(super) fn assign(agent_dir: &Path, name: &str, volume: PersistentVolume<'_>) -> io::Result<()> {
    let claim = volume.spec().claim_ref().uid();
    let is_recycled = volume.spec().persistent_volume_reclaim_policy() == ReclaimPolicy::Recycle;
    match last_claim(agent_dir, name)? {
        Some(last) if last == claim => Ok(()),
        Some(_) if is_recycled => Err(io::Error::other(
            "the volume has the files of another claim, which a recovery may have lost; set its \
             reclaim policy to Retain to use them, or delete this claim to remove them",
        )),
        _ => {
            durable::create_directory(&agent_dir.join(CLAIMS))?;
            durable::write(&agent_dir.join(CLAIMS).join(name), claim.as_bytes(), Readers::Owner)
        }
    }
}

/// Records that the volume `name` is empty.
pub(super) fn unassign(agent_dir: &Path, name: &str) -> io::Result<()> {
    ignore_missing(durable::remove(&agent_dir.join(CLAIMS).join(name)))
}

fn last_claim(agent_dir: &Path, name: &str) -> io::Result<Option<String>> {
    match fs::read_to_string(agent_dir.join(CLAIMS).join(name)) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        read => read.map(Some),
    }
}

/// Adds the claim whose files the volume holds, and forgets the oldest one if there are too many.
pub(super) fn insert(agent_dir: &Path, name: &str, volume: PersistentVolume<'_>) -> io::Result<()> {
    let last = last_claim(agent_dir, name)?;
    let claim = last.as_deref().unwrap_or(volume.spec().claim_ref().uid());
    let Some(file) = file(agent_dir, claim) else { return Ok(()) };
    durable::create_directory(&agent_dir.join(DIR))?;
    durable::write(&file, &[], Readers::Owner)?;

    let all: Vec<_> = fs::read_dir(agent_dir.join(DIR))?.collect::<io::Result<_>>()?;
    if all.len() <= RECLAIMED_CLAIMS_MAX {
        return Ok(());
    }
    let oldest = all.iter().min_by_key(|one| one.metadata().and_then(|meta| meta.modified()).ok());
    oldest.map_or(Ok(()), |oldest| durable::remove(&oldest.path()))
}

fn file(agent_dir: &Path, claim: &str) -> Option<PathBuf> {
    Some(agent_dir.join(DIR).join(path_component(claim).ok()?))
}
