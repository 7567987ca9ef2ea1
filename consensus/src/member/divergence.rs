//! Detects members whose state has diverged. The leader collects the state hashes at one log index,
//! and notifies each member that differs from the majority. That member stops; nothing is repaired.
//!
//! Raft makes the logs equal, but cannot notice a bug or faulty memory that gives equal logs
//! different states. A member is marked as diverged only if a majority of all voters agrees on
//! another hash.
use crate::limits::{COMPARE_EVERY, READ_ROUND_MAX};
use crate::raft::network::Peers;
use crate::raft::state_machine::Raft;
use crate::rpc::codec::{Request, Response};
use crate::state::{Health, MemberState};
use openraft_rt::WatchReceiver;
use rt::IgnoreError as _;
use std::collections::BTreeMap;
use std::sync::Arc;
use store::view::StateHash;

/// Compares the hashes periodically while this member is healthy.
pub(crate) async fn run(me: u64, shared: Arc<MemberState>, raft: Raft, peers: Peers) {
    let mut compared = 0;
    while shared.unhealthy_reason().is_none() {
        rt::sleep(COMPARE_EVERY).await;
        let newest = shared.hashes.lock().newest();
        match newest {
            Some((index, hash)) if shared.leadership().here && index > compared => {
                compared = index;
                round(me, &shared, &raft, &peers, index, hash).await;
            }
            _ => {}
        }
    }
}

/// Compares the leader's hash `own` with the hashes of all other members after the entry `index`,
/// and stops each member that differs from a majority of the voters. If the hashes differ and none
/// has a majority, only the leader stops.
async fn round(
    me: u64,
    shared: &MemberState,
    raft: &Raft,
    peers: &Peers,
    index: u64,
    own: StateHash,
) {
    // Ask all members at once. One that does not answer, or has no hash for this index, is left
    // out: its silence is no difference.
    let membership = raft.metrics().borrow_watched().membership_config.clone();
    let others: Vec<u64> = membership.nodes().map(|(id, _)| *id).filter(|id| *id != me).collect();
    let asked = others.into_iter().map(|id| {
        let response = peers.call_id(id, &Request::Hash { index }, READ_ROUND_MAX);
        async move { (id, response.await) }
    });
    let mut hashes = BTreeMap::from([(me, own)]);
    for (id, response) in futures::future::join_all(asked).await {
        if let Ok(Response::Hash { hash: Some(hash) }) = response {
            hashes.insert(id, StateHash(hash));
        }
    }
    if hashes.values().all(|hash| *hash == own) {
        return;
    }

    let voters: Vec<u64> = membership.voter_ids().collect();
    match majority(&hashes, &voters) {
        Some(right) => {
            // Each differing member gets the majority's hash, and stops itself. The leader tells
            // the others before it stops, if it is wrong too.
            for (id, hash) in &hashes {
                if *hash != right && *id != me {
                    tracing::error!(
                        member = id, index, %hash, %right,
                        "a member's state differs from the majority's; it will stop and must be \
                         replaced"
                    );
                    let result = Request::MajorityHash { index, hash: right.0 };
                    peers
                        .call_id(*id, &result, READ_ROUND_MAX)
                        .await
                        .ignore_error("the next round finds the difference again");
                }
            }
            if own != right {
                shared.mark_unhealthy(Health::Diverged {
                    index,
                    reason: format!("{own} here, {right} on a majority"),
                });
            }
        }
        None => {
            // It is unknown which state is right. So the leader stops without the marker that would
            // keep it from starting again.
            let error = format!("the members have {hashes:?} and no majority agrees");
            shared.mark_unhealthy(Health::Disputed { index, reason: error });
        }
    }
}

/// The hash that more than half of the voters have.
fn majority(hashes: &BTreeMap<u64, StateHash>, voters: &[u64]) -> Option<StateHash> {
    let of_voters = || voters.iter().filter_map(|voter| hashes.get(voter));
    of_voters()
        .find(|hash| of_voters().filter(|other| other == hash).count() * 2 > voters.len())
        .copied()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_majority_counts_voters_and_not_answers() {
        let hashes = BTreeMap::from([
            (1, StateHash(1)),
            (2, StateHash(2)),
            (3, StateHash(2)),
            (4, StateHash(1)),
        ]);
        assert_eq!(majority(&hashes, &[1, 2, 3]), Some(StateHash(2)));
        assert_eq!(majority(&hashes, &[1, 2, 3, 4]), None);
        assert_eq!(majority(&hashes, &[1, 2, 3, 5, 6]), None);
        assert_eq!(majority(&hashes, &[1]), Some(StateHash(1)));
    }
}
