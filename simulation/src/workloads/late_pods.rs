//! A client that puts a pod on each node whose drain is complete, as an administrator may. The
//! machine must then stay until the pod has ended. It needs the workload `cloud` beside it.
use super::worker::{Workload, WorkloadClient, name};
use api::cloud::DRAINED_ANNOTATION;
use api::unstructured::items;
use serde_json::{Value, json};

pub(super) const WORKLOAD: Workload = Workload {
    name: "late-pods",
    description: "put a pod on each drained node, before the cloud has deleted its machine",
    clients_max: 1,
    act: |worker| Box::pin(act(worker)),
};

/// A pod has the name of its node.
pub(crate) const NAMESPACE: &str = "late-pods";
/// The program ends after ten seconds, so that the node can go in the end.
const COMMAND: [&str; 3] = ["exit", "0", "10000"];

async fn act(worker: &mut WorkloadClient) {
    let Some((200, nodes)) = worker.ask("GET", "/api/v1/nodes", Value::Null).await else { return };
    for node in items(&nodes, "/items") {
        if node["metadata"]["annotations"][DRAINED_ANNOTATION].is_null() {
            continue;
        }
        let container = json!({"name": "c", "image": "registry.example/web:1", "command": COMMAND});
        let spec =
            json!({"nodeName": name(node), "restartPolicy": "Never", "containers": [container]});
        let pod = json!({"metadata": {"name": name(node)}, "spec": spec});
        worker.create(NAMESPACE, "pods", pod).await;
    }
}
