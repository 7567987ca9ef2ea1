//! Clients that drain a node as kubectl does: cordon it and evict its pods. Then they uncordon it,
//! or delete it so that its machine joins again under the same name.
use super::worker::{Workload, WorkloadClient, items, name};
use serde_json::{Value, json};
use std::time::Duration;

pub(super) const WORKLOAD: Workload = Workload {
    name: "drain",
    description: "cordon a node, evict its pods through the API, then uncordon or delete it",
    clients_max: 1,
    act: |worker| Box::pin(act(worker)),
};

/// The number of checks whether a node is empty, and the interval between them.
const CHECKS_MAX: u32 = 8;
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

async fn act(worker: &mut WorkloadClient) {
    if worker.nodes == 0 {
        return;
    }
    let node = worker.random.between(1, worker.nodes);
    worker.cordon(node, true).await;
    let path = format!("/api/v1/pods?fieldSelector=spec.nodeName%3Dn{node}");
    if let Some((200, list)) = worker.ask("GET", &path, Value::Null).await {
        let namespace_and_name = |pod: &Value| {
            (
                pod["metadata"]["namespace"].as_str().unwrap_or_default().to_owned(),
                name(pod).to_owned(),
            )
        };
        for (namespace, name) in items(&list).map(namespace_and_name).collect::<Vec<_>>() {
            let meta = json!({"name": name, "namespace": namespace});
            let body = json!({"apiVersion": "policy/v1", "kind": "Eviction", "metadata": meta});
            worker
                .ask("POST", &format!("/api/v1/namespaces/{namespace}/pods/{name}/eviction"), body)
                .await;
        }
    }
    if worker.random.chance(300) && wait_until_empty(worker, &path).await {
        worker.ask("DELETE", &format!("/api/v1/nodes/n{node}"), Value::Null).await;
    } else {
        worker.cordon(node, false).await;
    }
}

/// Waits a limited time for the node to become empty. Deleting a Node is safe only if nothing runs
/// on it.
async fn wait_until_empty(worker: &mut WorkloadClient, path: &str) -> bool {
    for _ in 0..CHECKS_MAX {
        match worker.ask("GET", path, Value::Null).await {
            Some((200, list)) if items(&list).next().is_none() => return true,
            _ => rt::sleep(CHECK_INTERVAL).await,
        }
    }
    false
}
