//! Publishes a member's vote, role and membership when they change. openraft's own channel for them
//! wakes each subscriber at every append.
use crate::raft::runtime::{WatchReceiver, watch_channel};
use crate::raft::state_machine::Raft;
use crate::raft::types::Types;
use openraft::metrics::RaftServerMetrics;
use openraft_rt::{WatchReceiver as _, WatchSender as _};

/// It is closed when Raft stops.
pub(crate) type RoleWatch = WatchReceiver<RaftServerMetrics<Types>>;

pub(crate) fn watch(raft: &Raft, tasks: &rt::Spawner) -> RoleWatch {
    let read = |metrics: &mut RoleWatch| {
        let mut now = metrics.borrow_and_update().clone();
        now.last_leader_contact = None;
        now
    };
    let mut metrics = raft.server_metrics();
    let (sender, receiver) = watch_channel(read(&mut metrics));
    tasks.spawn("role", async move {
        // An error means that Raft has stopped. The dropped sender passes that on.
        while metrics.changed().await.is_ok() {
            sender.send_if_different(read(&mut metrics));
        }
    });
    receiver
}
