//! Decides which writes the cluster still takes when disks are full (etcd: the `NOSPACE` alarm).
//!
//! A member with a full disk asks the others for their space once a second. If a majority has
//! space, nothing is refused: the member only transfers its leadership. Otherwise its requests tell
//! all members to refuse writes, so that its reserve lasts for deletions. An alarm ends when it is
//! no longer repeated.
use crate::limits::{
    ALARM_DURATION, ALARM_INTERVAL, BASE_ROOM_BYTES_MAX, BASE_ROOM_PARTS, BATCH_BYTES_MAX,
    ENTRY_ROOM_PARTS, FULL_TRANSFER_PAUSE,
};
use crate::membership::change;
use crate::raft::network::Peers;
use crate::raft::state_machine::Raft;
use crate::rpc::codec::{MembershipChange, Request, Response};
use crate::state::MemberState;
use openraft_rt::WatchReceiver as _;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use store::log::Log;
use store::log::reserve::LogSpace;
use tokio::sync::Notify;

/// How much space a disk has for the log.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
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
    filled: Notify,
}

#[derive(Default)]
struct Alarms {
    own: DiskLevel,
    /// The level of each member that the cluster cannot do without, and when it was received.
    by_member: BTreeMap<u64, (DiskLevel, rt::Instant)>,
}

impl DiskLevel {
    /// Retention needs room for a base snapshot of the state, so writes must leave that free. The
    /// last admitted entry must fit too, which the reserve of a small disk does not ensure.
    pub(crate) fn of(space: LogSpace, state_bytes: u64) -> Self {
        let is_full = space.disk.is_some_and(|disk| {
            let room_max = BASE_ROOM_BYTES_MAX.min(disk.total_bytes / BASE_ROOM_PARTS);
            let entry_bytes = (BATCH_BYTES_MAX as u64).min(disk.total_bytes / ENTRY_ROOM_PARTS);
            disk.free_bytes < space.reserve_bytes.max(entry_bytes) + room_max.min(2 * state_bytes)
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
        self.inner.lock().unwrap_or_else(PoisonError::into_inner)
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

    fn set_own(&self, level: DiskLevel) {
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

/// Updates this member's level from the log's last measurement.
pub(crate) fn note(shared: &MemberState, log: &Log) {
    shared.disk_alarms.set_own(DiskLevel::of(log.space(), shared.sizes.total_bytes()));
}

/// Measures the free space, and updates this member's level.
pub(crate) async fn measure(shared: &MemberState, log: &Log) {
    let measured = log.clone();
    // The task is only stopped with the whole member.
    let _ = rt::blocking("measure disk", move || measured.measure_space()).await;
    note(shared, log);
}

/// The task that acts while this member's disk is full.
pub(crate) struct AlarmTask {
    pub(crate) me: u64,
    pub(crate) shared: Arc<MemberState>,
    pub(crate) raft: Raft,
    pub(crate) peers: Peers,
    pub(crate) log: Log,
}

impl AlarmTask {
    /// Runs while this member is healthy.
    pub(crate) async fn run(self) {
        let mut health = self.shared.health_changes();
        while self.shared.unhealthy_reason().is_none() {
            let stopped = async { health.changed().await.unwrap_or_default() };
            rt::race(self.shared.disk_alarms.filled.notified(), stopped).await;
            self.while_full().await;
        }
    }

    async fn while_full(&self) {
        let (mut is_needed, mut transfer_at) = (false, rt::now());
        while self.shared.unhealthy_reason().is_none() {
            let (own, began) = (self.shared.disk_alarms.own(), rt::now());
            let is_leader = self.shared.leadership().here;
            let level = if is_needed || is_leader { own } else { DiskLevel::Available };
            self.shared.disk_alarms.receive(self.me, level);
            let (with_space, voters) = self.send(level).await;
            if own == DiskLevel::Available {
                return;
            }

            let is_spared = with_space.len() * 2 > voters.len();
            let was_needed = is_needed;
            is_needed = !is_spared && voters.contains(&self.me);
            if is_leader && is_spared && began >= transfer_at {
                transfer_at = began.after(FULL_TRANSFER_PAUSE);
                let transfer = MembershipChange::TransferLeader(with_space.first().copied());
                let transfer = change(&self.raft, &self.shared, transfer);
                // A failed transfer is repeated.
                let _ = rt::timeout(ALARM_INTERVAL, Box::pin(transfer)).await;
            }
            if was_needed || !is_needed {
                rt::sleep(began.after(ALARM_INTERVAL).since(rt::now())).await;
                measure(&self.shared, &self.log).await;
            }
        }
    }

    /// Sends `level` to all members. Returns the other voters that have space, and all voters.
    async fn send(&self, level: DiskLevel) -> (Vec<u64>, Vec<u64>) {
        let membership = self.raft.metrics().borrow_watched().membership_config.clone();
        let voters: Vec<u64> = membership.voter_ids().collect();
        let others = membership.nodes().map(|(id, _)| *id).filter(|id| *id != self.me);
        let asked: Vec<_> = others
            .map(|id| {
                let response = self.peers.call_id(id, &Request::DiskFull(level), ALARM_INTERVAL);
                async move { (id, response.await) }
            })
            .collect();

        let responses = futures::future::join_all(asked).await.into_iter();
        // A member of an earlier version refuses the request. It stops when its disk is full.
        let with_space = responses.filter(|(id, response)| {
            let has_space = matches!(
                response,
                Ok(Response::DiskLevel(DiskLevel::Available) | Response::Refused(_))
            );
            has_space && voters.contains(id)
        });
        (with_space.map(|(id, _)| id).collect(), voters)
    }
}
