//! The metrics of consensus and of the log, with etcd's names where it has the same metric.
pub(crate) mod contacts;

use contacts::Contacts;
use rt::monitor::{Metric, Monitor, Series};
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

const LEADER_CHANGES: Metric =
    Metric::counter("rutter_leader_changes_seen_total", "New leaders that this member has seen.");
const SYNC: Metric =
    Metric::histogram("rutter_log_sync_duration_seconds", "Time to write and sync the log.");
const COMMIT: Metric = Metric::histogram(
    "rutter_commit_duration_seconds",
    "Time from submitting commands on this member to their outcome.",
);
const FAILED: Metric =
    Metric::counter("rutter_proposals_failed_total", "Submissions that got no outcome.");

/// What a member's tasks record.
pub(crate) struct Metrics {
    pub(crate) monitor: Monitor,
    pub(crate) contacts: Contacts,
    pub(crate) leader_changes: Series,
    commit: Series,
    failed: Series,
    sync: Series,
    /// The `rt::Instant` at which the running sync began, or `NO_SYNC`.
    sync_began: AtomicU64,
}

const NO_SYNC: u64 = u64::MAX;

impl Default for Metrics {
    fn default() -> Self {
        let monitor = Monitor::default();
        Self {
            contacts: Contacts::new(&monitor),
            leader_changes: monitor.series(&LEADER_CHANGES, &[]),
            commit: monitor.series(&COMMIT, &[]),
            failed: monitor.series(&FAILED, &[]),
            sync: monitor.series(&SYNC, &[]),
            sync_began: AtomicU64::new(NO_SYNC),
            monitor,
        }
    }
}

impl Metrics {
    /// Records a submission that began at `began`.
    pub(crate) fn submitted<T, E>(&self, began: rt::Instant, result: &Result<T, E>) {
        match result {
            Ok(_) => self.commit.observe(rt::now().since(began)),
            Err(_) => self.failed.add(1),
        }
    }

    pub(crate) fn begin_sync(&self) {
        self.sync_began.store(rt::now().0, Relaxed);
    }

    pub(crate) fn end_sync(&self) {
        self.sync.observe(self.sync_running());
        self.sync_began.store(NO_SYNC, Relaxed);
    }

    /// Returns how long the running sync has taken, or zero if none runs.
    pub(crate) fn sync_running(&self) -> Duration {
        rt::now().since(rt::Instant(self.sync_began.load(Relaxed)))
    }
}
