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
/// Each round tests reads and writes, and stores its findings for the metrics. A leader whose own
/// disk is stalled then transfers its leadership. A follower reports to the leader, which decides
/// to which members clients are sent.
pub(super) async fn run(
    shared: Arc<MemberState>,
    reader: ReadIndexClient,
    peers: Peers,
    raft: Raft,
) {
    let service = &shared.service;
    while shared.unhealthy_reason().is_none() {
        let next = rt::now().after(SERVICE_CHECK_INTERVAL);
        let can_read = reader.linearizable().await.is_ok();
        service.cannot_read.store(!can_read, Relaxed);

        // This look also starts the wait of entries, in case nobody reads the metrics meanwhile.
        let is_stuck = shared.are_writes_stuck();
        model::mark!("writes-are-stuck", if is_stuck);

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
