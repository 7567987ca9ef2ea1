//! Sends the leader's heartbeats, and lets openraft's tick run only while an election can become
//! due.
//!
//! The tick fires five times for each heartbeat on every member, which would be half of an idle
//! cluster's CPU time. openraft still decides when an election starts.
use crate::limits::{HEARTBEAT_MS, SILENCE_BEFORE_TICKS};
use crate::raft::state_machine::Raft;
use openraft_rt::WatchReceiver;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

/// The `rt::Instant` until which a follower needs no ticks. Clones share it.
#[derive(Clone, Default)]
pub(crate) struct TickPause(Arc<AtomicU64>);

impl TickPause {
    /// Records that Raft has accepted the leader of an append that arrived at `arrived`.
    pub(crate) fn heard_leader(&self, arrived: rt::Instant) {
        self.0.fetch_max(arrived.after(SILENCE_BEFORE_TICKS).0, Ordering::Relaxed);
    }

    fn remaining(&self) -> Option<Duration> {
        Some(rt::Instant(self.0.load(Ordering::Relaxed)).since(rt::now()))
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
