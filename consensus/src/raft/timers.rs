//! Sends the leader's heartbeats, and lets openraft's tick run only while an election can become
//! due.
//!
//! The tick fires five times for each heartbeat on every member, which would be half of an idle
//! cluster's CPU time. openraft still decides when an election starts.
use crate::limits::HEARTBEAT_MS;
use crate::raft::state_machine::Raft;
use openraft_rt::WatchReceiver;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

/// The time for which a follower needs no ticks. Clones share it.
#[derive(Clone)]
pub(crate) struct TickPause {
    /// An `rt::Instant`.
    until: Arc<AtomicU64>,
    /// How long a follower has heard no leader when the tick resumes. No election is due before
    /// that, except after a failed leadership transfer; such an election waits too.
    silence: Duration,
}

impl TickPause {
    /// Takes the bounds of the election timeout.
    pub(crate) fn new((lower_ms, upper_ms): (u64, u64)) -> Self {
        Self { until: Arc::default(), silence: Duration::from_millis(lower_ms + upper_ms) }
    }

    /// Records that Raft has accepted the leader of an append that arrived at `arrived`.
    pub(crate) fn heard_leader(&self, arrived: rt::Instant) {
        self.until.fetch_max(arrived.after(self.silence).0, Ordering::Relaxed);
    }

    fn remaining(&self) -> Option<Duration> {
        Some(rt::Instant(self.until.load(Ordering::Relaxed)).since(rt::now()))
            .filter(|left| !left.is_zero())
    }
}

/// Runs until Raft stops.
pub(crate) async fn run(raft: Raft, pause: TickPause) {
    let mut metrics = raft.server_metrics();
    loop {
        let leads = metrics.borrow_and_update().state.is_leader();
        let paused_for = pause.remaining().filter(|_| !leads);
        raft.runtime_config().tick(!leads && paused_for.is_none());
        if leads && raft.trigger().heartbeat().await.is_err() {
            return;
        }
        let wait = paused_for.unwrap_or(Duration::from_millis(HEARTBEAT_MS));
        if let Some(Err(_)) = rt::timeout(wait, metrics.changed()).await {
            return;
        }
    }
}
