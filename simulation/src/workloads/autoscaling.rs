//! Clients that act as external autoscalers, like KEDA. Each reads a Deployment's scale and ready
//! pods, then updates the scale for a random load, conditional on the `resourceVersion`.
use super::rollouts::DEPLOYMENTS;
use super::worker::{NAMESPACES, Workload, WorkloadClient, items};
use serde_json::Value;

pub(super) const WORKLOAD: Workload = Workload {
    name: "autoscaling",
    description: "read a Deployment's scale and ready pods, then scale it up or down for a random \
        load",
    clients_max: 2,
    act: |worker| Box::pin(act(worker)),
};

/// The maximum replica count, and the maximum change in one step.
const REPLICAS_MAX: u64 = 5;
const STEP: u64 = 3;

async fn act(worker: &mut WorkloadClient) {
    let namespace = *worker.random.pick(&NAMESPACES);
    let name = *worker.random.pick(&DEPLOYMENTS);
    let path = format!("/apis/apps/v1/namespaces/{namespace}/deployments/{name}/scale");
    let Some((200, mut scale)) = worker.ask("GET", &path, Value::Null).await else { return };
    let pods = format!("/api/v1/namespaces/{namespace}/pods?labelSelector=app%3D{name}");
    let Some((200, pods)) = worker.ask("GET", &pods, Value::Null).await else { return };
    let ready = |pod: &&Value| {
        let mut conditions = pod["status"]["conditions"].as_array().into_iter().flatten();
        conditions.any(|one| one["type"] == "Ready" && one["status"] == "True")
    };
    let now = scale["spec"]["replicas"].as_u64().unwrap_or(0);
    let ready = items(&pods).filter(ready).count() as u64;
    // The load is the number of replicas needed, at least one.
    let load = worker.random.between(1, REPLICAS_MAX);
    let wanted =
        if ready < now { now } else { load.clamp(now.saturating_sub(STEP).max(1), now + STEP) };
    if wanted != now {
        scale["spec"]["replicas"] = wanted.into();
        worker.ask("PUT", &path, scale).await;
    }
}
