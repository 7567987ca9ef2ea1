//! Tries a consistent read from time to time, and tells the leader the result. Unlike a heartbeat,
//! that read needs a majority, both directions of the network, and a current view.
use crate::limits::{SERVICE_CHECK_INTERVAL, SUBMIT_TIMEOUT};
use crate::membership::transfer_leadership;
use crate::raft::network::Peers;
use crate::raft::state_machine::Raft;
use crate::read_index::ReadIndexClient;
use crate::rpc::codec::Request;
use crate::state::MemberState;
use model::injected_bugs::{Bug, injected};
use rt::IgnoreError as _;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

/// Checks regularly whether this member can serve clients, as long as it is healthy.
///
/// Each round tests reads and writes, and stores the results for the metrics. A leader whose own
/// disk is stalled then transfers its leadership. A follower reports to the leader, which decides
/// to which members clients are sent.
pub(super) async fn run(
    shared: Arc<MemberState>,
    reader: ReadIndexClient,
    peers: Peers,
    raft: Raft,
) {
    let service = &shared.service;
    // The applied index, and since when later entries have waited for it to grow.
    let mut waiting: Option<(u64, rt::Instant)> = None;
    while shared.unhealthy_reason().is_none() {
        let next = rt::now().after(SERVICE_CHECK_INTERVAL);
        let can_read = reader.linearizable().await.is_ok();
        service.cannot_read.store(!can_read, Relaxed);

        // A majority with a stalled disk still confirms reads, so writes need their own test. They
        // are stuck if the log has had unapplied entries for seconds, and none was applied.
        let applied = shared.published.view().index();
        let has_more =
            shared.history().is_some_and(|history| history.reader().next() > applied + 1);
        let known = waiting.filter(|(index, _)| *index == applied);
        waiting = has_more.then(|| known.unwrap_or((applied, rt::now())));
        let is_stuck =
            waiting.is_some_and(|(_, since)| rt::now().since(since) > SUBMIT_TIMEOUT / 2);
        model::mark!("writes-are-stuck", if is_stuck);
        service.cannot_write.store(is_stuck && !injected(Bug::StuckWritesNotReported), Relaxed);

        let is_disk_stalled = shared.metrics.sync_running() > SUBMIT_TIMEOUT / 2;
        let lead = shared.leadership();
        // A leader's heartbeats prevent an election, although the others may be able to commit
        // without it. It does not wait until writes are stuck: without its own copy, each write
        // needs a further follower, and a bad link to that one delays writes without stopping them.
        // With the target `None`, the other voter with the longest log takes over.
        if is_disk_stalled
            && lead.leader == Some(shared.me)
            && let Some(Ok(to)) =
                rt::timeout(SERVICE_CHECK_INTERVAL, transfer_leadership(&raft, None)).await
        {
            tracing::warn!(to, "this leader's disk is stalled; transferring the leadership");
        }

        // Report, and wait for the next round. A change of the leader starts that round at once,
        // because the new leader needs a report too.
        let report = async {
            if let Some(leader) = lead.leader
                && leader != shared.me
            {
                // With a stalled disk it falls behind at some point, although it can still read. A
                // member that has withdrawn is about to stop.
                model::mark!("follower-reports-stalled-disk", if is_disk_stalled);
                let keeps_up = !is_disk_stalled || injected(Bug::StalledFollowerServes);
                let serves = can_read && keeps_up && !service.is_withdrawn.load(Relaxed);
                let request = Request::Serving(serves);
                peers
                    .call_id(leader, &request, SERVICE_CHECK_INTERVAL)
                    .await
                    .ignore_error("the next round repeats a lost report");
            }
            rt::timeout(next.since(rt::now()), service.check_now.notified()).await
        };
        shared.until_leader_changes(lead, report).await;
    }
}
