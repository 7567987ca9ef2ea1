//! Clients that list pods, Deployments and ConfigMaps at past revisions. Every member must return
//! the state of that revision.
use super::worker::{Workload, WorkloadClient};
use serde_json::Value;

pub(super) const WORKLOAD: Workload = Workload {
    name: "history",
    description: "list pods, Deployments and ConfigMaps at past revisions",
    clients_max: 2,
    act: |worker| Box::pin(act(worker)),
};

const PATHS: [&str; 3] = ["/api/v1/pods", "/apis/apps/v1/deployments", "/api/v1/configmaps"];

async fn act(worker: &mut WorkloadClient) {
    let path = *worker.random.pick(&PATHS);
    let Some((200, now)) = worker.ask("GET", path, Value::Null).await else { return };
    let newest =
        now["metadata"]["resourceVersion"].as_str().and_then(|word| word.parse().ok()).unwrap_or(1);
    let then = worker.random.between(1, newest);
    worker.ask("GET", &format!("/asof/{then}{path}"), Value::Null).await;
}
