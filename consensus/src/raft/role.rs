//! Publishes a member's vote, role and membership when they change. openraft's own channel for them
//! wakes each subscriber at every append.
use crate::raft::state_machine::Raft;
use crate::types::Types;
use crate::types::runtime::{WatchReceiver, watch_channel};
use openraft::metrics::RaftServerMetrics;
use openraft_rt::{WatchReceiver as _, WatchSender as _};

/// A subscription to a member's vote, role and membership. It is closed when Raft stops.
pub(crate) type RoleWatch = WatchReceiver<RaftServerMetrics<Types>>;

/// Starts a task that passes on only the real changes of openraft's metrics.
pub(crate) fn watch(raft: &Raft, tasks: &rt::Spawner) -> RoleWatch {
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

/// Returns the current metrics without the time of the last append, which changes all the time.
fn read(metrics: &mut RoleWatch) -> RaftServerMetrics<Types> {
    let mut now = metrics.borrow_and_update().clone();
    now.last_leader_contact = None;
    now
}
