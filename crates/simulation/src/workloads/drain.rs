//! Clients that drain a node as kubectl does: cordon it, evict what runs there, wait a little, and open it again. Or they delete it, and
//! its machine joins anew under the old name.
use super::worker::{Work, Worker, items, name};
use serde_json::{Value, json};
use std::time::Duration;

pub(super) const WORK: Work = Work {
    name: "drain",
    says: "cordon a node, evict its pods through the API, open it again or delete it",
    most: 1,
    act: |worker| Box::pin(act(worker)),
};

/// How often it is looked whether a node is empty, and the pause between.
const LOOKS: u32 = 8;
const LOOK: Duration = Duration::from_secs(1);

async fn act(worker: &mut Worker) {
    if worker.nodes == 0 {
        return;
    }
    let node = worker.random.between(1, worker.nodes);
    worker.cordon(node, true).await;
    let path = format!("/api/v1/pods?fieldSelector=spec.nodeName%3Dn{node}");
    if let Some((200, list)) = worker.ask("GET", &path, Value::Null).await {
        let place =
            |pod: &Value| (pod["metadata"]["namespace"].as_str().unwrap_or_default().to_owned(), name(pod).to_owned());
        for (namespace, name) in items(&list).map(place).collect::<Vec<_>>() {
            let meta = json!({"name": name, "namespace": namespace});
            let body = json!({"apiVersion": "policy/v1", "kind": "Eviction", "metadata": meta});
            worker.ask("POST", &format!("/api/v1/namespaces/{namespace}/pods/{name}/eviction"), body).await;
        }
    }
    if worker.random.chance(300) && empties(worker, &path).await {
        worker.ask("DELETE", &format!("/api/v1/nodes/n{node}"), Value::Null).await;
    } else {
        worker.cordon(node, false).await;
    }
}

/// Whether no pod is left there within a while: who deletes a Node says that nothing runs on its machine any more.
async fn empties(worker: &mut Worker, path: &str) -> bool {
    for _ in 0..LOOKS {
        match worker.ask("GET", path, Value::Null).await {
            Some((200, list)) if items(&list).next().is_none() => return true,
            _ => rt::sleep(LOOK).await,
        }
    }
    false
}
