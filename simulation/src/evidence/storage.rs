//! What the members retain at the end of a run, and how they have coped with full disks.
use crate::world::trace::Node;

#[derive(Clone, Debug, Default)]
pub struct StorageEvidence {
    pub histories: Vec<MemberHistory>,
    /// The members whose log failed because the disk was full, each with its error.
    pub full_disk_stops: Vec<String>,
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
