//! Notices when this member's view becomes stale, logs that, and wakes the tasks that wait for it.
use crate::limits::FRESHNESS_CHECK_INTERVAL;
use crate::raft::state_machine::Raft;
use crate::state::MemberState;
use crate::state::freshness::{Freshness, FreshnessTracker};
use openraft_rt::{Instant as _, WatchReceiver as _};
use std::sync::Arc;
use std::sync::atomic::Ordering::SeqCst;
use std::time::Duration;

/// Runs until the member has failed or stopped, and its view has then become stale.
pub(super) async fn run(shared: Arc<MemberState>, raft: Raft, freshness: Arc<FreshnessTracker>) {
    let mut was_stale = false;
    while shared.unhealthy_reason().is_none() {
        // A leader's reads are late while thousands of nodes connect, but its heartbeats are not.
        if let Some(silence) = majority_silence(&shared, &raft)
            && shared.applied.reached() >= shared.announced_commit.load(SeqCst)
        {
            let nanos = u64::try_from(silence.as_nanos()).unwrap_or(u64::MAX);
            freshness.confirm(rt::Instant(rt::now().0.saturating_sub(nanos)));
        }

        let is_stale = matches!(freshness.get(), Freshness::Stale(_));
        if is_stale {
            freshness.announce_stale();
        }
        if is_stale && !was_stale {
            tracing::warn!(
                "no majority confirms this member's view; it refuses clients until one does"
            );
        } else if was_stale && !is_stale {
            tracing::info!("a majority has confirmed this member's view; it serves clients again");
        }
        was_stale = is_stale;
        rt::sleep(FRESHNESS_CHECK_INTERVAL).await;
    }

    // These keep the member's files open, which its next start needs.
    drop((shared, raft));
    while !matches!(freshness.get(), Freshness::Stale(_)) {
        rt::sleep(FRESHNESS_CHECK_INTERVAL).await;
    }
    freshness.announce_stale();
}

/// The time since this leader sent the last request that a majority answered. Returns `None` if
/// there was no such request, or if the member is no healthy leader.
pub(super) fn majority_silence(shared: &MemberState, raft: &Raft) -> Option<Duration> {
    if !shared.leadership().here || shared.unhealthy_reason().is_some() {
        return None;
    }
    let metrics = raft.metrics();
    let metrics = metrics.borrow_watched();
    if metrics.membership_config.voter_ids().eq([shared.me]) {
        return Some(Duration::ZERO);
    }
    metrics.last_quorum_acked.map(|sent| sent.elapsed())
}
