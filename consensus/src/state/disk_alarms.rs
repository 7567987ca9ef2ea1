//! How full this member's disk is, and the alarms of the members that the cluster cannot do
//! without. `member::disk_alarm` sends them.
use crate::limits::{
    ALARM_DURATION, BASE_SPACE_BYTES_MAX, BASE_SPACE_PARTS, BATCH_BYTES_MAX, ENTRY_SPACE_PARTS,
};
use parking_lot::{Mutex, MutexGuard};
use std::collections::BTreeMap;
use store::log::reserve::LogSpace;
use tokio::sync::Notify;

/// How much space a disk has for the log.
#[derive(
    Clone,
    Copy,
    Debug,
    Default,
    PartialEq,
    Eq,
    PartialOrd,
    Ord,
    rkyv::Archive,
    rkyv::Serialize,
    rkyv::Deserialize,
)]
pub(crate) enum DiskLevel {
    /// There is space for all writes.
    #[default]
    Available,
    /// The log has little more than its reserve.
    Full,
    /// More than half of the reserve is used.
    ReserveLow,
}

/// The level of this member's disk, and the alarms of all members.
#[derive(Default)]
pub(crate) struct DiskAlarms {
    inner: Mutex<Alarms>,
    /// Notified when this member's disk has become full.
    pub(crate) filled: Notify,
}

#[derive(Default)]
struct Alarms {
    own: DiskLevel,
    /// The level of each member that the cluster cannot do without, and when it was received.
    by_member: BTreeMap<u64, (DiskLevel, rt::Instant)>,
}

impl DiskLevel {
    /// Judges a measurement of the disk. Retention needs space for a base snapshot of the state, so
    /// writes must leave that free. The last admitted entry must fit too, which the reserve of a
    /// small disk does not ensure.
    pub(crate) fn of(space: LogSpace, state_bytes: u64) -> Self {
        let is_full = space.disk.is_some_and(|disk| {
            let base_bytes_max = BASE_SPACE_BYTES_MAX.min(disk.total_bytes / BASE_SPACE_PARTS);
            let entry_bytes = (BATCH_BYTES_MAX as u64).min(disk.total_bytes / ENTRY_SPACE_PARTS);
            disk.free_bytes
                < space.reserve_bytes.max(entry_bytes) + base_bytes_max.min(2 * state_bytes)
        });
        match space.reserve_left {
            Some(left) if left < space.reserve_bytes / 2 => Self::ReserveLow,
            Some(_) => Self::Full,
            None if is_full && space.reserve_bytes > 0 => Self::Full,
            None => Self::Available,
        }
    }
}

impl DiskAlarms {
    fn lock(&self) -> MutexGuard<'_, Alarms> {
        self.inner.lock()
    }

    pub(crate) fn own(&self) -> DiskLevel {
        self.lock().own
    }

    /// The level that limits the cluster's writes.
    pub(crate) fn cluster(&self) -> DiskLevel {
        let mut alarms = self.lock();
        alarms.by_member.retain(|_, (_, at)| rt::now().since(*at) < ALARM_DURATION);
        alarms.by_member.values().map(|(level, _)| *level).max().unwrap_or_default()
    }

    pub(crate) fn receive(&self, from: u64, level: DiskLevel) {
        self.lock().by_member.insert(from, (level, rt::now()));
    }

    pub(crate) fn set_own(&self, level: DiskLevel) {
        let before = std::mem::replace(&mut self.lock().own, level);
        if before == DiskLevel::Available && level != before {
            tracing::error!(
                "this member's disk is full; free space on it. Unless a majority of the members \
                 has space, the cluster takes only deletions and status updates until then"
            );
            self.filled.notify_one();
        } else if level == DiskLevel::Available && level != before {
            tracing::info!("this member's disk has space again");
        }
    }
}
