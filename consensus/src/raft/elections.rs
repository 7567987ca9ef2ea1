//! Decides when a member campaigns, and whether it still follows a leader when another asks for its
//! vote (Raft dissertation, sections 4.2.3 and 9.6). openraft decides the votes, so no safety
//! property depends on this module.
//!
//! openraft has one lease for two purposes. A leader accepts writes only within it, so it must
//! exceed two round trips. Its followers also wait that long before an election. Here a follower
//! ends its lease as soon as the heartbeats stop, whose interval does not depend on the distance.
use crate::limits::{SPLIT_VOTE_SPREAD_MAX, SPLIT_VOTE_SPREAD_MIN};
use crate::raft::role::RoleWatch;
use crate::raft::state_machine::Raft;
use crate::rpc::codec::VoteRequest;
use crate::types::{Types, Vote};
use model::backoff::doubling;
use openraft::errors::Fatal;
use openraft::raft::TransferLeaderRequest;
use openraft_rt::WatchReceiver;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

/// The election timer of a member. Clones share it.
#[derive(Clone)]
pub(crate) struct Elections {
    raft: Raft,
    role: RoleWatch,
    /// The `rt::Instant` until which the leader counts as running.
    leader_until: Arc<AtomicU64>,
    /// The bounds of the election timeout.
    lower: Duration,
    upper: Duration,
}

impl Elections {
    pub(crate) fn new(raft: Raft, role: RoleWatch, timeout: Duration) -> Self {
        let upper = timeout * 9 / 5;
        // The first heartbeat after a start may still be on its way.
        let leader_until = Arc::new(rt::now().after(upper).0.into());
        Self { raft, role, leader_until, lower: timeout, upper }
    }

    /// Records the arrival of an append. Its answer may have to wait for a slow disk.
    pub(crate) fn heard(&self, leader: &Vote) {
        if leader.leader_id.term >= self.vote().leader_id.term {
            self.leader_until.store(rt::now().after(self.upper).0, Ordering::Relaxed);
        }
    }

    /// Gives the candidate that has this member's vote the time to send its first append.
    pub(crate) fn voted(&self) {
        let until = rt::now().after(self.upper.max(SPLIT_VOTE_SPREAD_MIN));
        self.leader_until.store(until.0, Ordering::Relaxed);
    }

    /// This member's durable vote.
    pub(crate) fn vote(&self) -> Vote {
        self.role.borrow_watched().vote
    }

    /// Returns the request that openraft is to decide, or `None` while the leader is heard.
    pub(crate) async fn admit(
        &self,
        request: VoteRequest,
    ) -> Option<openraft::raft::VoteRequest<Types>> {
        if !request.transfer && rt::now() < self.leader_until() {
            model::mark!("vote-refused-during-leader-lease");
            return None;
        }
        self.end_lease().await.ok()?;
        Some(openraft::raft::VoteRequest {
            vote: request.vote,
            last_log_id: request.last,
            leadership_transfer_from: request.transfer.then(|| self.vote()),
        })
    }

    /// Starts a pre-vote whenever the timeout passes. Returns when Raft has stopped.
    pub(crate) async fn run(self) -> Option<()> {
        let mut metrics = self.role.clone();
        let mut last_led_term = self.vote().leader_id.term;
        loop {
            let now = metrics.borrow_and_update().clone();
            if now.vote.committed {
                last_led_term = now.vote.leader_id.term;
            }
            // openraft's own timer elects an only voter, and ends a failed leadership transfer.
            let is_exempt = now.state.is_leader() || now.membership_config.voter_ids().eq([now.id]);
            self.raft.runtime_config().elect(is_exempt);
            if is_exempt {
                metrics.changed().await.ok()?;
                continue;
            }

            let timeout = self.draw_timeout(now.vote.leader_id.term - last_led_term);
            let campaign = async {
                self.await_silence(timeout).await;
                self.end_lease().await.ok()?;
                self.raft.trigger().elect(true).await.ok()
            };
            rt::race(async { metrics.changed().await.ok() }, campaign).await?;
        }
    }

    /// Returns a random election timeout. Candidates split the vote unless they begin a round trip
    /// apart, so the timeouts spread further in each term without a leader.
    fn draw_timeout(&self, terms_without_leader: u64) -> Duration {
        let grown = terms_without_leader.checked_sub(1).map(|splits| {
            model::mark!("election-failed-repeatedly", if splits > 0);
            let splits = splits.try_into().unwrap_or(u32::MAX);
            doubling(SPLIT_VOTE_SPREAD_MIN, splits, SPLIT_VOTE_SPREAD_MAX)
        });
        let spread = grown.unwrap_or_default().max(self.upper - self.lower);
        self.lower + Duration::from_micros(rt::random() % spread.as_micros() as u64)
    }

    /// Waits until the leader has not counted as running for `timeout`. Each append prolongs the
    /// wait.
    async fn await_silence(&self, timeout: Duration) {
        rt::sleep(timeout).await;
        while rt::now() < self.leader_until().after(timeout) {
            rt::sleep_until(self.leader_until().after(timeout)).await;
        }
    }

    fn leader_until(&self) -> rt::Instant {
        rt::Instant(self.leader_until.load(Ordering::Relaxed))
    }

    /// Ends openraft's lease of the leader that this member follows, so that it can vote or
    /// campaign. It reports a transfer from that leader to itself, which has no other effect on a
    /// follower.
    async fn end_lease(&self) -> Result<(), Fatal<Types>> {
        let vote = self.vote();
        let leader = vote.leader_id.voted_for;
        if !vote.committed || leader == *self.raft.node_id() {
            return Ok(());
        }
        // It is refused if the vote has changed, and with it the lease.
        let transfer = TransferLeaderRequest::new(vote, leader, None);
        self.raft.handle_transfer_leader(transfer).await.map(drop)
    }
}
