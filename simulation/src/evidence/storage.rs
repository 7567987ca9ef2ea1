//! What the members retain at the end of a run, and how they have coped with full disks.
use crate::world::clock::{Nanos, Timed};
use crate::world::trace::Node;

#[derive(Clone, Debug, Default)]
pub struct StorageEvidence {
    pub histories: Vec<MemberHistory>,
    /// Since when the members have lacked what `histories` lack; else the end of the run.
    pub incomplete_since: Nanos,
    /// The members whose log failed because the disk was full, each with its error.
    pub full_disk_stops: Vec<Timed<String>>,
    /// The members whose files had damage at the end that they had not found by themselves.
    pub unnoticed_damage: Vec<Node>,
    /// The members whose files have damage, although no fault of the run damages synced data.
    pub unexplained_damage: Vec<Node>,
    pub damaged_backups: Vec<DamagedBackup>,
}

/// A backup whose disk was damaged, after it has verified itself.
#[derive(Clone, Debug)]
pub struct DamagedBackup {
    pub time: Nanos,
    /// Why a recovery of its whole history fails, or `None` if that yields the right state.
    pub loss: Option<String>,
    /// The backup says that it is still damaged.
    pub is_reported: bool,
    /// The member could not supply a part that the repair asked for.
    pub was_refused: bool,
}

#[derive(Clone, Debug, Default)]
pub struct MemberHistory {
    pub member: Node,
    pub oldest_revision: u64,
    /// Its retention deletes nothing during a run.
    pub keeps_all: bool,
    /// Some of its entries cannot be read.
    pub is_damaged: bool,
    /// One of these entries that another member can read.
    pub lacks: Option<u64>,
}
