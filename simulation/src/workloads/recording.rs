//! Keeps a recorder beside the cluster. The check of convergence compares the two.
use super::worker::{Workload, WorkloadClient};
use crate::world::trace::Node;
use std::time::Duration;

pub(crate) const WORKLOAD: Workload = Workload {
    name: "recording",
    description: "run `rutter record`, and kill it from time to time",
    clients_max: 1,
    act: |worker| Box::pin(act(worker)),
};

async fn act(worker: &mut WorkloadClient) {
    worker.harness.restart_recorder(Node(worker.number));
    rt::sleep(Duration::from_millis(worker.random.between(1_000, 40_000))).await;
}
