//! The state that all tasks of a member share: the newest view, the waiting callers, the leader and
//! the member's health.
//!
//! The health changes only once: an unhealthy member stays so until it is started again, and
//! no longer counts as the leader.
pub(crate) mod clock;
pub(crate) mod disk_alarms;
pub(crate) mod divergence_marker;
pub(crate) mod freshness;
pub(crate) mod pending;
mod service;
pub(crate) mod sizes;
pub(crate) mod state_hashes;
pub(crate) mod watermark;

use crate::config::WriteLimits;
use crate::limits::REBUILDS_MAX;
use crate::metrics::Metrics;
use crate::state::clock::{Clock, ClockReading};
use crate::state::disk_alarms::{DiskAlarms, DiskLevel};
use crate::state::pending::PendingCommands;
use crate::state::sizes::StateSizes;
use crate::state::state_hashes::StateHashes;
use crate::state::watermark::Watermark;
use crate::types::runtime::{WatchReceiver, WatchSender, watch_channel};
use futures::FutureExt as _;
use model::injected_bugs::{Bug, injected};
use model::revision::Millis;
use openraft_rt::{WatchReceiver as _, WatchSender as _};
use parking_lot::{Mutex, MutexGuard};
use rt::IgnoreError as _;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use store::disk::Disk;
use store::history::History;
use store::log::Log;
use store::log::error::LogError;
use store::publish::Published;
use store::watch::Hub;
use tokio::sync::Semaphore;

/// A member's health. It serves requests only while it is `Healthy`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Health {
    /// No failure was detected, and no stop was requested.
    #[default]
    Healthy,
    /// Its log can no longer be written or read.
    Disk(String),
    /// Data in its log is damaged or lost. The member must be replaced.
    Damaged(String),
    /// Its state differs from that of a majority at this log index. It is marked and does not start
    /// again.
    Diverged {
        /// The log index at which the state hashes were compared.
        index: u64,
        /// The hashes that differ, for the operator.
        reason: String,
    },
    /// The members differ at this log index, and no state has a majority.
    Disputed {
        /// The log index at which the state hashes were compared.
        index: u64,
        /// The hashes that differ, for the operator.
        reason: String,
    },
    /// The cluster has a format that this program cannot read. A later version can go on.
    Outdated(String),
    /// The leader lacks a committed entry, because a member has started from an older copy of its
    /// directory. This member may have the only copy of acknowledged writes.
    Ahead {
        /// The log index of such an entry.
        index: u64,
    },
    /// The member was removed from the cluster, and cannot join again with the same id.
    Removed,
    /// The cluster was recovered without this member, which may have the only copy of some writes.
    Superseded {
        /// The generation of the recovered cluster.
        generation: u64,
    },
    /// The member was asked to stop, or Raft had a fatal error.
    Stopped(String),
}

/// The leader and the term, as this member knows them.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Leadership {
    /// The highest term that this member has seen.
    pub term: u64,
    /// The leader's id; `None` during an election.
    pub leader: Option<u64>,
    /// This member leads, and its view holds everything that any leader before it acknowledged.
    pub here: bool,
}

/// The member ids according to the applied entries.
#[derive(Default)]
struct MemberIds {
    /// The highest id that was ever assigned.
    highest: u64,
    /// The ids of the current members.
    members: BTreeSet<u64>,
}

/// All that the tasks of one member share.
pub(crate) struct MemberState {
    pub(crate) published: Published,
    pub(crate) hub: Hub,
    /// The log index that the view has reached.
    pub(crate) applied: Watermark,
    /// The term of the entry at that index.
    pub(crate) applied_term: WatchSender<u64>,
    /// The highest commit index that this member has sent to a follower.
    pub(crate) announced_commit: AtomicU64,
    /// The revision that the view has reached.
    pub(crate) revision: Watermark,
    pub(crate) pending: PendingCommands,
    pub(crate) hashes: Mutex<StateHashes>,
    pub(crate) metrics: Metrics,
    pub(crate) leadership: WatchSender<Leadership>,
    /// This member's id, or 0 for a standalone member.
    pub(crate) me: u64,
    ids: Mutex<MemberIds>,
    health: WatchSender<Health>,
    clock: Mutex<Clock>,
    /// The past, for a member with a log.
    history: Option<History>,
    /// Permits for rebuilding a past state from the log.
    pub(crate) rebuilding: Arc<Semaphore>,
    pub(crate) sizes: StateSizes,
    pub(crate) disk_alarms: DiskAlarms,
    pub(crate) service: service::ServiceState,
    /// The disk for the divergence marker.
    disk: Option<Arc<dyn Disk>>,
    /// The log is only read, and the time stays that of its last entry.
    pub(crate) is_stopped: bool,
}

impl Default for MemberState {
    fn default() -> Self {
        Self {
            published: Published::default(),
            hub: Hub::default(),
            applied: Watermark::default(),
            applied_term: watch_channel(0).0,
            announced_commit: AtomicU64::new(0),
            revision: Watermark::default(),
            pending: PendingCommands::default(),
            hashes: Mutex::default(),
            metrics: Metrics::default(),
            leadership: watch_channel(Leadership::default()).0,
            me: 0,
            ids: Mutex::default(),
            health: watch_channel(Health::default()).0,
            clock: Mutex::default(),
            history: None,
            rebuilding: Arc::new(Semaphore::new(REBUILDS_MAX)),
            sizes: StateSizes::default(),
            disk_alarms: DiskAlarms::default(),
            service: service::ServiceState::default(),
            disk: None,
            is_stopped: false,
        }
    }
}

impl MemberState {
    /// Creates the state of a member that keeps `ring_events` recent events in memory for watchers.
    pub(crate) fn new(history: History, disk: Arc<dyn Disk>, ring_events: usize) -> Self {
        Self {
            history: Some(history),
            disk: Some(disk),
            hub: Hub::keeping(ring_events),
            ..Self::default()
        }
    }

    /// Sets the member's id.
    pub(crate) fn of(self, me: u64) -> Self {
        Self { me, ..self }
    }

    pub(crate) fn limited_by(self, limits: WriteLimits) -> Self {
        Self { sizes: StateSizes::new(limits), ..self }
    }

    /// Creates the state of a standalone member, which is always the leader.
    pub(crate) fn standalone(history: Option<History>) -> Self {
        let leadership = Leadership { term: 1, leader: Some(1), here: true };
        Self { leadership: watch_channel(leadership).0, history, ..Self::default() }
    }

    /// Creates the state of a member whose log ends with `view`.
    pub(crate) fn stopped(history: History, view: store::view::View) -> Self {
        let hub = Hub::starting_at(view.revision());
        let state = Self { hub, is_stopped: true, ..Self::standalone(Some(history)) };
        state.applied.raise(view.index());
        state.revision.raise(view.revision().0);
        state.published.publish(view);
        state
    }

    pub(crate) fn clock(&self) -> MutexGuard<'_, Clock> {
        self.clock.lock()
    }

    /// Returns the cluster's time.
    pub(crate) fn now(&self) -> Millis {
        if self.is_stopped {
            return self.published.view().time();
        }
        self.clock().now(ClockReading::here(), || self.published.view().time())
    }

    pub(crate) fn history(&self) -> Option<&History> {
        self.history.as_ref()
    }

    /// Updates the level of this member's disk from the log's last measurement.
    pub(crate) fn note_disk(&self, log: &Log) {
        self.disk_alarms.set_own(DiskLevel::of(log.space(), self.sizes.total_bytes()));
    }

    /// Measures the free space, and updates the level of this member's disk.
    pub(crate) async fn measure_disk(&self, log: &Log) {
        let measured = log.clone();
        rt::blocking("measure disk", move || measured.measure_space())
            .await
            .ignore_error("the task is only stopped with the whole member");
        self.note_disk(log);
    }

    pub(crate) fn health(&self) -> Health {
        self.health.borrow_watched().clone()
    }

    pub(crate) fn health_changes(&self) -> WatchReceiver<Health> {
        self.health.subscribe()
    }

    /// Stops the member from serving. Only the first reason is kept.
    pub(crate) fn mark_unhealthy(&self, reason: Health) {
        if let (Health::Diverged { index, reason: error }, Some(disk)) = (&reason, &self.disk)
            && let Err(error) =
                divergence_marker::write(&**disk, &format!("at log index {index}: {error}"))
        {
            tracing::error!(
                %error,
                "writing the divergence marker failed; do not restart this member, replace it"
            );
        }
        if self.set_health(reason) {
            tracing::error!(
                reason = self.unhealthy_reason(),
                "this member has stopped serving requests"
            );
        }
    }

    /// Records a requested stop, which is not logged as an error.
    pub(crate) fn mark_stopped(&self) {
        if self.set_health(Health::Stopped("a shutdown was requested".into())) {
            tracing::info!("this member is stopping: a shutdown was requested");
        }
    }

    /// Sets the health if the member is still healthy, and returns whether it did.
    fn set_health(&self, state: Health) -> bool {
        let first = self.health.send_if_modified(|health| {
            let first = *health == Health::Healthy;
            if first {
                *health = state;
            }
            first
        });
        self.leadership.send_if_modified(|leadership| std::mem::take(&mut leadership.here));
        first
    }

    /// Marks the member as unhealthy if a read error shows that entries which it needs are damaged.
    pub(crate) fn check_damage(&self, error: &LogError) {
        if error.damaged() {
            self.mark_unhealthy(Health::Damaged(error.to_string()));
        }
    }

    /// Returns the reason why this member serves no requests, or `None` if it is healthy.
    pub(crate) fn unhealthy_reason(&self) -> Option<String> {
        match &*self.health.borrow_watched() {
            Health::Healthy => None,
            Health::Disk(error) => Some(format!("this member's disk failed: {error}")),
            Health::Damaged(error) => Some(format!("{error}: replace this member")),
            Health::Diverged { index, reason: error } => Some(format!(
                "this member's state differs from the others' at log index {index} ({error}): \
                 replace this member"
            )),
            Health::Disputed { index, reason: error } => Some(format!(
                "the members' states differ at log index {index} and no majority agrees ({error})"
            )),
            Health::Outdated(error) => Some(error.clone()),
            Health::Ahead { index } => {
                Some(format!("the leader lacks log entry {index}, which was committed"))
            }
            Health::Superseded { .. } => {
                Some("the cluster was recovered without this member".into())
            }
            Health::Removed => Some("this member was removed from the cluster".into()),
            Health::Stopped(error) => Some(format!("this member has stopped: {error}")),
        }
    }

    /// Whether the log has had unapplied entries for seconds, and none was applied. A majority with
    /// a stalled disk still confirms reads, so writes need this test of their own.
    ///
    /// The answer is computed anew for each caller. A result of the regular check could be five
    /// seconds old, because that check waits for a read.
    pub(crate) fn are_writes_stuck(&self) -> bool {
        let applied = self.published.view().index();
        let has_more = self.history().is_some_and(|history| history.reader().next() > applied + 1);
        self.service.is_stuck_at(has_more.then_some(applied), rt::now())
            && !injected(Bug::StuckWritesNotReported)
    }

    fn ids(&self) -> MutexGuard<'_, MemberIds> {
        self.ids.lock()
    }

    /// Records the current members and the highest id in use. This member stops serving if it is no
    /// longer among them.
    pub(crate) fn set_members(&self, highest: u64, members: BTreeSet<u64>) {
        {
            let mut ids = self.ids();
            ids.highest = ids.highest.max(highest).max(members.last().copied().unwrap_or(0));
            ids.members = members;
        }
        if self.was_removed(self.me) {
            self.mark_unhealthy(Health::Removed);
        }
    }

    pub(crate) fn highest_member(&self) -> u64 {
        self.ids().highest
    }

    /// Whether member `id` was removed. Ids are never reused, so a true result stays true.
    pub(crate) fn was_removed(&self, id: u64) -> bool {
        let ids = self.ids();
        id > 0 && id <= ids.highest && !ids.members.is_empty() && !ids.members.contains(&id)
    }

    pub(crate) fn leadership(&self) -> Leadership {
        *self.leadership.borrow_watched()
    }

    /// Runs `work`, and cancels it with `None` when the leader or the term is no longer that of
    /// `lead`.
    pub(crate) async fn until_leader_changes<T>(
        &self,
        lead: Leadership,
        work: impl Future<Output = T>,
    ) -> Option<T> {
        let mut leaderships = self.leaderships();
        let over = async {
            let same = |now: &Leadership| (now.term, now.leader) == (lead.term, lead.leader);
            // The sender lives as long as `self`, so the wait cannot fail.
            while same(&leaderships.borrow_and_update()) && leaderships.changed().await.is_ok() {}
        };
        rt::race(Box::pin(work).map(Some), over.map(|()| None)).await
    }

    pub(crate) fn leaderships(&self) -> WatchReceiver<Leadership> {
        self.leadership.subscribe()
    }
}
