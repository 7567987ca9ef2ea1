//! Clients that increment a counter in a ConfigMap by read-modify-write with a `resourceVersion`.
//! The count exposes lost and duplicated updates.
use super::worker::{COUNTER, Workload, WorkloadClient};
use serde_json::{Value, json};

pub(super) const WORKLOAD: Workload = Workload {
    name: "counters",
    description: "increment a counter in one ConfigMap with optimistic concurrency",
    clients_max: 4,
    act: |worker| Box::pin(act(worker)),
};

async fn act(worker: &mut WorkloadClient) {
    let (_, namespace, name) = COUNTER;
    let all = format!("/api/v1/namespaces/{namespace}/configmaps");
    let one = format!("{all}/{name}");
    match worker.ask("GET", &one, Value::Null).await {
        Some((404, _)) => {
            worker.namespace(namespace).await;
            let meta = json!({"name": name});
            let data = json!({"count": "0"});
            let body =
                json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": meta, "data": data});
            worker.ask("POST", &all, body).await;
        }
        Some((200, mut object)) => {
            let count: u64 =
                object["data"]["count"].as_str().and_then(|count| count.parse().ok()).unwrap_or(0);
            object["data"]["count"] = (count + 1).to_string().into();
            // Record the writer, so that two writes of the same count differ.
            object["data"]["by"] = worker.number.to_string().into();
            worker.ask("PUT", &one, object).await;
        }
        _ => {}
    }
}
