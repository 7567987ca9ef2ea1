//! Linearizable reads by read index (Raft dissertation, section 6.4). The leader confirms its
//! leadership with a majority, and a follower asks the leader. Leases are not used, because the
//! clock of a suspended machine stops.
//!
//! A *read index* is a log index at or before which all acknowledged writes lie. A read obtains
//! one, waits until its own member has applied that entry, and then takes the newest view. Many
//! reads share one round of messages, but a read must never use a round that began before it.
use crate::limits::{
    RARE_DELAY, READ_ROUND_INTERVAL_MAX, READ_ROUND_MAX, READ_TIMEOUT, RETRY_PAUSE,
};
use crate::raft::network::Peers;
use crate::raft::state_machine::Raft;
use crate::rpc::codec::{Request, Response};
use crate::state::MemberState;
use crate::state::freshness::FreshnessTracker;
use model::injected_bugs::{Bug, injected};
use openraft::ReadPolicy;
use openraft_rt::WatchReceiver;
use rt::IgnoreError as _;
use std::sync::Arc;
use store::view::View;
use tokio::sync::{mpsc, oneshot};

/// No majority confirmed that this member is up to date.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("this member cannot confirm that it is up to date, try again or use another member: {0}")]
pub struct Unavailable(pub String);

type PendingRead = oneshot::Sender<Result<u64, String>>;

/// Obtains read indexes. One round serves all waiting reads.
#[derive(Clone)]
pub(crate) struct ReadIndexClient {
    shared: Arc<MemberState>,
    queue: mpsc::UnboundedSender<PendingRead>,
    pub(crate) freshness: Arc<FreshnessTracker>,
}

impl ReadIndexClient {
    pub(crate) fn start(
        me: u64,
        shared: Arc<MemberState>,
        raft: Raft,
        peers: Peers,
        freshness: Arc<FreshnessTracker>,
    ) -> Self {
        let (queue, receiver) = mpsc::unbounded_channel();
        rt::spawn("reads", rounds(me, shared.clone(), raft, peers, receiver));
        Self { shared, queue, freshness }
    }

    /// Returns a view that has every write that was acknowledged before the call.
    ///
    /// It obtains a read index from the leader, and waits until this member has applied that entry.
    /// The first step fails during an election, so it is repeated. All steps share one deadline.
    pub(crate) async fn linearizable(&self) -> Result<Arc<View>, Unavailable> {
        if injected(Bug::ReadIndexSkipped) {
            return Ok(self.shared.published.view());
        }
        let deadline = rt::now().after(READ_TIMEOUT);
        let mut leaderships = self.shared.leaderships();
        loop {
            if let Some(reason) = self.shared.unhealthy_reason() {
                return Err(Unavailable(reason));
            }
            // A change of leader during this attempt must end the pause below at once.
            leaderships.borrow_and_update();
            let asked = rt::now();
            let error = match rt::timeout(deadline.since(rt::now()), self.index()).await {
                None => "no leader confirmed in time".to_owned(),
                Some(Err(error)) => error,
                Some(Ok(index)) => {
                    // The entry is committed, but this member may not have applied it yet.
                    let index = if injected(Bug::ReadIndexNotAwaited) { 0 } else { index };
                    let applied = self.shared.applied.wait(index);
                    if rt::timeout(deadline.since(rt::now()), applied).await.is_none() {
                        model::mark!("read-index-not-applied-in-time");
                        return Err(Unavailable(format!(
                            "this member has not reached log index {index}"
                        )));
                    }
                    // The index proves nothing about writes after the moment of the question.
                    self.freshness.confirm(asked);
                    return Ok(self.shared.published.view());
                }
            };

            let left = deadline.since(rt::now());
            if left.is_zero() {
                return Err(Unavailable(error));
            }
            rt::timeout(left.min(RETRY_PAUSE), leaderships.changed()).await;
        }
    }

    /// Waits for the next round, and returns a log index that covers every write that was
    /// acknowledged before the call.
    pub(crate) async fn index(&self) -> Result<u64, String> {
        let (sender, receiver) = oneshot::channel();
        let stopped = || "this member is stopping".to_owned();
        self.queue.send(sender).map_err(|_| stopped())?;
        receiver.await.map_err(|_| stopped())?
    }
}

/// Starts one round for all waiting reads, again and again, until the queue is closed.
async fn rounds(
    me: u64,
    shared: Arc<MemberState>,
    raft: Raft,
    peers: Peers,
    mut queue: mpsc::UnboundedReceiver<PendingRead>,
) {
    while let Some(first) = queue.recv().await {
        // A read that arrives during a round waits for the next one, because it must see writes
        // that are newer than this round.
        let mut asked = vec![first];
        // The only errors are an empty and a closed queue.
        while let Ok(more) = queue.try_recv() {
            asked.push(more);
        }
        let shared = shared.clone();
        let raft = raft.clone();
        let peers = peers.clone();
        let mut answering = Box::pin(async move {
            let index = round(me, &shared, &raft, &peers).await;
            if model::rare_branch!("read-index-delayed") {
                rt::sleep(RARE_DELAY).await;
            }
            for sender in asked {
                sender.send(index.clone()).ignore_error("the read may have timed out");
            }
            index
        });
        // Between regions, the wait for an earlier round would double the time of a read.
        let answered = rt::timeout(READ_ROUND_INTERVAL_MAX, &mut answering).await;
        let Some(index) = answered else {
            rt::spawn("read round", answering);
            continue;
        };
        model::mark!("read-waits-for-next-round", if !queue.is_empty());
        if !queue.is_empty() && injected(Bug::ReadJoinsRunningRound) {
            // An error only means that no more reads wait.
            while let Ok(late) = queue.try_recv() {
                late.send(index.clone()).ignore_error("the read may have timed out");
            }
        }
    }
}

/// Obtains one read index: from a majority if this member leads, and otherwise from the leader.
async fn round(me: u64, shared: &MemberState, raft: &Raft, peers: &Peers) -> Result<u64, String> {
    let lead = shared.leadership();
    match lead.leader {
        _ if lead.here && injected(Bug::LeadershipNotConfirmed) => {
            Ok(shared.published.view().index())
        }
        _ if lead.here => {
            // Another member may have been elected without this one's knowledge.
            let confirmed = raft.get_read_linearizer(ReadPolicy::ReadIndex);
            match rt::timeout(READ_ROUND_MAX, confirmed).await {
                None => {
                    model::mark!("leader-read-found-no-majority");
                    Err("no majority confirmed in time".into())
                }
                Some(Err(error)) => Err(error.to_string()),
                Some(Ok(linearizer)) => Ok(linearizer.read_log_id().index()),
            }
        }
        None => Err("there is no leader".into()),
        // Until it has applied an entry of its term, a leader does not know what is committed.
        Some(leader) if leader == me => {
            model::mark!("read-before-new-leader-caught-up");
            Err("the leader is not ready yet".into())
        }
        Some(leader) => {
            let response = shared
                .until_leader_changes(
                    lead,
                    peers.call_id(leader, &Request::ReadIndex, READ_ROUND_MAX),
                )
                .await;
            match response.ok_or("the leader was lost")? {
                Ok(Response::ReadIndex { index }) => Ok(index),
                Ok(Response::NotAccepted(error) | Response::Refused(error)) => Err(error),
                Ok(Response::Removed) => Err("this member was removed".into()),
                Ok(_) => Err("the leader sent an unexpected response".into()),
                Err(error) => Err(error.to_string()),
            }
        }
    }
}
