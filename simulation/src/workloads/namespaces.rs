//! Clients that create, fill and delete namespaces. Some objects have a finalizer, which the
//! clients remove later.
use super::worker::{Workload, WorkloadClient, items, name};
use serde_json::{Value, json};

pub(super) const WORKLOAD: Workload = Workload {
    name: "namespaces",
    description: "create namespaces, fill them with small objects, and delete them while \
        finalizers block some objects",
    clients_max: 2,
    act: |worker| Box::pin(act(worker)),
};

const NAMESPACES: [&str; 3] = ["c0", "c1", "c2"];

async fn act(worker: &mut WorkloadClient) {
    let namespace = *worker.random.pick(&NAMESPACES);
    let maps = format!("/api/v1/namespaces/{namespace}/configmaps");
    match worker.random.below(10) {
        0..=1 => _ = worker.namespace(namespace).await,
        2..=6 => {
            let name = format!("m{}", worker.random.below(4));
            let blocked = worker.random.chance(300);
            let finalizers = if blocked { json!(["rutter.dev/held"]) } else { json!([]) };
            let meta = json!({"name": name, "finalizers": finalizers});
            let body = json!({
                "apiVersion": "v1", "kind": "ConfigMap", "metadata": meta,
                "data": {"k": "v"},
            });
            if matches!(worker.ask("POST", &maps, body).await, Some((404, _))) {
                worker.namespace(namespace).await;
            }
        }
        7 => {
            _ = worker.ask("DELETE", &format!("/api/v1/namespaces/{namespace}"), Value::Null).await
        }
        _ => remove_finalizers(worker, &maps).await,
    }
}

/// Removes the finalizers from all ConfigMaps at the path `maps`.
async fn remove_finalizers(worker: &mut WorkloadClient, maps: &str) {
    let Some((200, list)) = worker.ask("GET", maps, Value::Null).await else { return };
    let blocked = items(&list).filter(|object| object["metadata"]["finalizers"].is_array());
    for name in blocked.map(name).map(str::to_owned).collect::<Vec<_>>() {
        worker
            .ask("PATCH", &format!("{maps}/{name}"), json!({"metadata": {"finalizers": null}}))
            .await;
    }
}

/// Removes all finalizers in the recovery phase, so that the cluster can converge. Returns true
/// when none is left.
pub(super) async fn clean_up(worker: &mut WorkloadClient) -> bool {
    for namespace in NAMESPACES {
        let maps = format!("/api/v1/namespaces/{namespace}/configmaps");
        remove_finalizers(worker, &maps).await;
        let Some((200, list)) = worker.ask("GET", &maps, Value::Null).await else { return false };
        if items(&list).any(|object| object["metadata"]["finalizers"].is_array()) {
            return false;
        }
    }
    true
}
