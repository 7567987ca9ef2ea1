//! A client that changes the memory of its pods in place (KEP-1287).
use super::steps::server_spec;
use super::worker::{Workload, WorkloadClient};
use serde_json::{Value, json};

pub(super) const WORKLOAD: Workload = Workload {
    name: "resizes",
    description: "resize the memory of starting and running pods",
    clients_max: 1,
    act: |worker| Box::pin(act(worker)),
};

pub(crate) const NAMESPACE: &str = "resizes";

async fn act(worker: &mut WorkloadClient) {
    let name = format!("pod-{}", worker.random.below(3));
    let path = format!("/api/v1/namespaces/{NAMESPACE}/pods/{name}");
    // Only the limit changes, because a larger request could race with a bind and overfill a node.
    let limit = format!("{}Ki", worker.random.between(1_000_000, 2_000_000));
    let resources = json!({"requests": {"memory": "0"}, "limits": {"memory": limit}});

    match worker.ask("GET", &path, Value::Null).await {
        Some((200, mut pod)) => {
            pod["spec"]["containers"][0]["resources"] = resources;
            worker.ask("PUT", &format!("{path}/resize"), pod).await;
        }
        Some((404, _)) => {
            let mut pod = json!({"metadata": {"name": name}, "spec": server_spec()});
            pod["spec"]["containers"][0]["resources"] = resources;
            worker.create(NAMESPACE, "pods", pod).await;
        }
        _ => {}
    }
}
