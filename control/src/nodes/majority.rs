//! Sends the nodes away while this member's view may be stale.
use super::sessions::SessionTable;
use crate::limits::{NODE_POLL, RECONNECT_PER_NODE, RESTART_PAUSE};
use consensus::Member;
use model::injected_bugs::{Bug, injected};
use std::time::Duration;

/// Suspends the sessions when no linearizable read has succeeded for `grace`. Runs for ever.
pub(super) async fn monitor(member: &Member, table: &SessionTable, grace: Duration) {
    loop {
        let applied = member.view().index();
        let mut read = rt::timeout(grace, can_read(member)).await;
        // A follower that still applies entries may only be busy with its nodes.
        if read.is_none() && member.view().index() > applied {
            let sessions = u32::try_from(table.count()).unwrap_or(u32::MAX);
            read = rt::timeout(RECONNECT_PER_NODE * sessions / 2, can_read(member)).await;
        }
        if read == Some(true) {
            table.resume();
        // A leader's reads are also late while thousands of nodes connect.
        } else if !member.majority_answered_within(grace)
            && !injected(Bug::SessionsKeptWithoutMajority)
        {
            if table.count() > 0 {
                model::mark!("member-without-majority-drops-nodes");
                tracing::warn!(
                    "this member cannot reach a majority; disconnecting its nodes so that they \
                     try other members"
                );
            }
            table.suspend("this member cannot reach a majority");
            if member.unhealthy_reason().is_none() {
                continue;
            }
        }
        rt::sleep(NODE_POLL).await;
    }
}

/// Waits until a read succeeds, or the member has failed.
async fn can_read(member: &Member) -> bool {
    while member.unhealthy_reason().is_none() {
        if member.linearizable().await.is_ok() {
            return true;
        }
        rt::sleep(RESTART_PAUSE).await;
    }
    false
}
