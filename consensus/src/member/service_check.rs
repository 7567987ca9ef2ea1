//! Tries a consistent read from time to time, and tells the leader the result. Unlike a heartbeat,
//! that read needs a majority, both directions of the network, and a current view.
use crate::limits::SERVICE_CHECK_INTERVAL;
use crate::raft::network::Peers;
use crate::read_index::ReadIndexClient;
use crate::rpc::codec::Request;
use crate::state::MemberState;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

/// Runs while the member is healthy.
pub(super) async fn run(shared: Arc<MemberState>, reader: ReadIndexClient, peers: Peers) {
    let service = &shared.service;
    while shared.unhealthy_reason().is_none() {
        let next = rt::now().after(SERVICE_CHECK_INTERVAL);
        let can_read = reader.linearizable().await.is_ok();
        service.cannot_read.store(!can_read, Relaxed);

        let lead = shared.leadership();
        let report = async {
            if let Some(leader) = lead.leader
                && leader != shared.me
            {
                let request = Request::Serving(can_read && !service.is_withdrawn.load(Relaxed));
                // The next round repeats a lost report.
                let _ = peers.call_id(leader, &request, SERVICE_CHECK_INTERVAL).await;
            }
            rt::timeout(next.since(rt::now()), service.check_now.notified()).await
        };
        shared.until_leader_changes(lead, report).await;
    }
}
