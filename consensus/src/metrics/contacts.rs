//! Which members answer this one, from the requests that Raft sends anyway. Logs when a member
//! stops answering, and when it returns.
use crate::limits::PEER_SILENCE;
use crate::types::MemberInfo;
use parking_lot::{Mutex, MutexGuard};
use rt::monitor::{Metric, Monitor, Series};
use std::collections::BTreeMap;
use std::fmt::Display;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

const ROUND_TRIP: Metric = Metric::histogram(
    "rutter_peer_round_trip_time_seconds",
    "Time until another member answers a request.",
);
const FAILURES: Metric =
    Metric::counter("rutter_peer_sent_failures_total", "Requests to other members that failed.");

pub(crate) struct Contacts {
    /// The members whose last request failed, by id.
    failing: Mutex<BTreeMap<u64, Failing>>,
    /// The `rt::Instant` until which the last append shows that the leader runs.
    leader_until: AtomicU64,
    round_trip: Series,
    failures: Series,
}

struct Failing {
    since: rt::Instant,
    /// The member's name, once its requests have failed for `PEER_SILENCE`.
    down: Option<String>,
}

impl Contacts {
    pub(super) fn new(monitor: &Monitor) -> Self {
        Self {
            failing: Mutex::default(),
            leader_until: AtomicU64::new(0),
            round_trip: monitor.series(&ROUND_TRIP, &[]),
            failures: monitor.series(&FAILURES, &[]),
        }
    }

    pub(crate) fn answered(&self, id: u64, took: Duration) {
        self.round_trip.observe(took);
        let failing = self.lock().remove(&id);
        if let Some(Failing { since, down: Some(peer) }) = failing {
            let silent_seconds = rt::now().since(since).as_secs();
            tracing::info!(peer, silent_seconds, "a member answers again");
        }
    }

    pub(crate) fn failed(&self, peer: &MemberInfo, error: &dyn Display) {
        self.failures.add(1);
        let now = rt::now();
        let mut all = self.lock();
        let failing = all.entry(peer.id).or_insert(Failing { since: now, down: None });
        if failing.down.is_none() && now.since(failing.since) >= PEER_SILENCE {
            failing.down = Some(peer.name.clone());
            tracing::warn!(
                peer = peer.name, address = peer.link, %error,
                "a member has stopped answering; will keep trying"
            );
        }
    }

    pub(crate) fn heard_leader(&self, arrived: rt::Instant) {
        self.leader_until.fetch_max(arrived.after(PEER_SILENCE).0, Relaxed);
    }

    pub(crate) fn hears_leader(&self) -> bool {
        rt::now().0 < self.leader_until.load(Relaxed)
    }

    /// Whether the member counts as reachable. The time since its first failure decides that,
    /// because a leader without a majority may send nothing more.
    pub(crate) fn answers(&self, id: u64) -> bool {
        self.lock().get(&id).is_none_or(|failing| rt::now().since(failing.since) < PEER_SILENCE)
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<u64, Failing>> {
        self.failing.lock()
    }
}
