//! A client that deletes all Nodes while their pods run, as an administrator may by mistake. The
//! agents register again in any order, so they can get each other's pod ranges.
use super::worker::{Workload, WorkloadClient};
use crate::harness::api_client::ApiRequest;
use serde_json::Value;
use std::time::Duration;

pub(super) const WORKLOAD: Workload = Workload {
    name: "node-deletions",
    description: "delete all Nodes at once, while their pods run",
    clients_max: 1,
    act: |worker| Box::pin(act(worker)),
};

/// The time that pods get to start before each deletion.
const START_TIME: Duration = Duration::from_secs(3);

async fn act(worker: &mut WorkloadClient) {
    rt::sleep(START_TIME).await;
    let deletion =
        |node| ApiRequest::json("DELETE", &format!("/api/v1/nodes/n{node}"), Value::Null);
    let requests: Vec<ApiRequest> = (1..=worker.nodes).map(deletion).collect();
    worker.send_together(requests).await;
}
