//! A member's settings. Simulations lower them, so that a short run reaches checkpoints, snapshots
//! and retention.
use crate::limits::{
    CHECKPOINT_INTERVAL, ELECTION_TIMEOUT_MIN, ENTRIES_BEHIND_CHECKPOINT, NAMESPACE_BYTES,
    NAMESPACE_DAILY_BYTES, RETENTION_AGE, RETENTION_BYTES, RETENTION_INTERVAL, SEAL_INTERVAL,
    SNAPSHOT_CHUNK_BYTES, SNAPSHOT_ENTRIES, STATE_BYTES, VERIFY_INTERVAL,
};
use model::cluster::Format;
use model::injected_bugs::{self, Bug};
use std::time::Duration;

/// Limits how much of the log is kept. A whole segment is deleted when either limit requires it,
/// or when the disk has too little free space.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RetentionPolicy {
    /// Entries may be deleted when they are this much older than the newest entry.
    pub age: Option<Duration>,
    /// The oldest entries are deleted while the log is larger than this.
    pub bytes: Option<u64>,
    /// How often a member applies the policy.
    pub every: Duration,
}

impl Default for RetentionPolicy {
    fn default() -> Self {
        Self { age: Some(RETENTION_AGE), bytes: Some(RETENTION_BYTES), every: RETENTION_INTERVAL }
    }
}

/// Limits of what the cluster stores. `None` is unlimited.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct WriteLimits {
    /// Bytes of all objects.
    pub state_bytes: Option<u64>,
    /// Bytes of the objects of one namespace.
    pub namespace_bytes: Option<u64>,
    /// Bytes of object versions that one namespace may write at once, and again on each day.
    pub namespace_daily_bytes: Option<u64>,
}

impl Default for WriteLimits {
    fn default() -> Self {
        Self {
            state_bytes: Some(STATE_BYTES),
            namespace_bytes: Some(NAMESPACE_BYTES),
            namespace_daily_bytes: Some(NAMESPACE_DAILY_BYTES),
        }
    }
}

/// Thresholds of a member's background work. Production uses the defaults.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Tuning {
    /// Entries between two checkpoints. If the state has more objects than this, their number
    /// applies instead.
    pub checkpoint_entries: u64,
    /// Entries that Raft keeps before a checkpoint. A follower that lags further receives a
    /// snapshot.
    pub entries_behind: u64,
    /// Events kept in memory for watchers. Older events are read from the log.
    pub ring_events: usize,
    /// Bytes of a snapshot in one message.
    pub snapshot_part_bytes: usize,
    /// How much of the log is kept as history.
    pub keep: RetentionPolicy,
    /// The highest format that the member reads. Tests of upgrades raise it.
    pub format_max: Format,
    /// How much the cluster may store.
    pub limits: WriteLimits,
    /// The longest time between a new entry and a checkpoint.
    pub checkpoint_every: Duration,
    /// The longest time between a new entry and the sealing of its segment.
    pub seal_every: Duration,
    /// How often all old files are verified.
    pub verify_every: Duration,
    /// A follower campaigns when it has heard no leader for 2.8 to 3.6 times this long. Members may
    /// have different values.
    pub election_timeout: Duration,
    /// Injects a bug into this member alone. Has no effect in a release.
    pub bug: Option<Bug>,
}

impl Tuning {
    /// Whether `bug` is injected into this member or into the whole thread.
    pub(crate) fn injected(&self, bug: Bug) -> bool {
        injected_bugs::ENABLED && (self.bug == Some(bug) || injected_bugs::injected(bug))
    }
}

impl Default for Tuning {
    fn default() -> Self {
        Self {
            checkpoint_entries: SNAPSHOT_ENTRIES,
            entries_behind: ENTRIES_BEHIND_CHECKPOINT,
            ring_events: store::limits::RING_EVENTS_MAX,
            snapshot_part_bytes: SNAPSHOT_CHUNK_BYTES,
            keep: RetentionPolicy::default(),
            format_max: Format::MAX,
            limits: WriteLimits::default(),
            checkpoint_every: CHECKPOINT_INTERVAL,
            seal_every: SEAL_INTERVAL,
            verify_every: VERIFY_INTERVAL,
            election_timeout: ELECTION_TIMEOUT_MIN,
            bug: None,
        }
    }
}
