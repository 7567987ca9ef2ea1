//! Decides which writes the cluster still takes when disks are full (etcd: the `NOSPACE` alarm).
//!
//! A member with a full disk asks the others for their space once a second. If a majority has
//! space, it transfers its leadership. While it leads, or no majority has space, its requests tell
//! all members to refuse writes, so that its reserve lasts for deletions. An alarm ends when it is
//! no longer repeated.
//!
//! After a transfer of leadership, writes fail for about another second. A member that needs a
//! snapshot refuses one that does not fit on its disk, and the leader sends it again. If the disk
//! fills during the transfer, the member repeats the write. In both cases it logs a warning.
use crate::limits::{ALARM_INTERVAL, FULL_TRANSFER_PAUSE};
use crate::membership::change;
use crate::raft::network::Peers;
use crate::raft::state_machine::Raft;
use crate::rpc::codec::{MembershipChange, Request, Response};
use crate::state::MemberState;
use crate::state::disk_alarms::DiskLevel;
use openraft_rt::WatchReceiver as _;
use std::sync::Arc;
use store::log::Log;

/// The task that acts while this member's disk is full.
pub(crate) struct AlarmTask {
    pub(crate) me: u64,
    pub(crate) shared: Arc<MemberState>,
    pub(crate) raft: Raft,
    pub(crate) peers: Peers,
    pub(crate) log: Log,
}

impl AlarmTask {
    /// Runs while this member is healthy.
    pub(crate) async fn run(self) {
        let mut health = self.shared.health_changes();
        while self.shared.unhealthy_reason().is_none() {
            let stopped = async { health.changed().await.unwrap_or_default() };
            rt::race(self.shared.disk_alarms.filled.notified(), stopped).await;
            self.while_full().await;
        }
    }

    /// Repeats the alarm until this member's disk has space again. The last round ends the alarm.
    async fn while_full(&self) {
        // The cluster needs this voter if the others with space are no majority. Only their first
        // answers show that, so until then only a leader limits the writes.
        let mut is_needed = false;
        let mut transfer_at = rt::now();
        while self.shared.unhealthy_reason().is_none() {
            let own = self.shared.disk_alarms.own();
            let began = rt::now();
            let is_leader = self.shared.leadership().here;
            let level = if is_needed || is_leader { own } else { DiskLevel::Available };
            self.shared.disk_alarms.receive(self.me, level);
            let (with_space, voters) = self.send(level).await;
            if own == DiskLevel::Available {
                return;
            }

            let is_spared = with_space.len() * 2 > voters.len();
            let was_needed = is_needed;
            is_needed = !is_spared && voters.contains(&self.me);
            if is_leader && is_spared && began >= transfer_at {
                model::mark!("leader-with-full-disk-steps-down");
                transfer_at = began.after(FULL_TRANSFER_PAUSE);
                let transfer = MembershipChange::TransferLeader(with_space.first().copied());
                let transfer = change(&self.raft, &self.shared, transfer);
                // A failed transfer is repeated.
                rt::timeout(ALARM_INTERVAL, Box::pin(transfer)).await;
            }
            // A member that has just learned that it is needed raises the alarm without a pause.
            if was_needed || !is_needed {
                rt::sleep(began.after(ALARM_INTERVAL).since(rt::now())).await;
                self.shared.measure_disk(&self.log).await;
            }
        }
    }

    /// Sends `level` to all members. Returns the other voters that have space, and all voters.
    async fn send(&self, level: DiskLevel) -> (Vec<u64>, Vec<u64>) {
        let membership = self.raft.metrics().borrow_watched().membership_config.clone();
        let voters: Vec<u64> = membership.voter_ids().collect();
        let others = membership.nodes().map(|(id, _)| *id).filter(|id| *id != self.me);
        let asked: Vec<_> = others
            .map(|id| {
                let response = self.peers.call_id(id, &Request::DiskFull(level), ALARM_INTERVAL);
                async move { (id, response.await) }
            })
            .collect();

        let responses = futures::future::join_all(asked).await.into_iter();
        let with_space = responses.filter(|(id, response)| {
            let has_space = matches!(
                response,
                Ok(Response::DiskLevel(DiskLevel::Available) | Response::Refused(_))
            );
            has_space && voters.contains(id)
        });
        (with_space.map(|(id, _)| id).collect(), voters)
    }
}
