//! Clients that change and delete the objects of a small application, take that back, and take back
//! the undo. They also delete and restore its namespace.
use super::transactions::write;
use super::worker::{Workload, WorkloadClient};
use serde_json::{Value, json};

pub(super) const WORKLOAD: Workload = Workload {
    name: "undo",
    description: "undo changes and undos; delete and restore a Deployment and its namespace",
    clients_max: 2,
    act: |worker| Box::pin(act(worker)),
};

const NAMESPACE: &str = "undo";
const MAPS: &str = "/api/v1/namespaces/undo/configmaps";
const WEB: &str = "/apis/apps/v1/namespaces/undo/deployments/web";

async fn act(worker: &mut WorkloadClient) {
    let map = format!("m{}", worker.random.below(3));
    let mut revision = match worker.random.below(20) {
        0..=7 => {
            let objects = application(worker, &map);
            transact(worker, json!({"apply": objects, "force": true})).await
        }
        8..=10 => {
            let patch = json!({"data": {"edited": worker.random.below(3).to_string()}});
            worker.ask("PATCH", &format!("{MAPS}/{map}"), patch).await;
            transact(worker, json!({"undo": {"object": format!("configmap/{map}")}})).await
        }
        11..=13 => {
            worker.ask("DELETE", &format!("{MAPS}/{map}"), Value::Null).await;
            transact(worker, json!({"undo": {"object": format!("configmap/{map}")}})).await
        }
        14 | 15 => {
            worker.ask("DELETE", WEB, Value::Null).await;
            write(worker, NAMESPACE, "restores", json!({"object": "deployment/web"})).await
        }
        16 => return delete_and_restore_namespace(worker).await,
        _ => write(worker, NAMESPACE, "restores", json!({"object": "ns/undo", "at": "-2s"})).await,
    };

    for _ in 0..worker.random.below(3) {
        let Some(last) = revision else { return };
        revision = transact(worker, json!({"undo": {"revision": last}})).await;
    }
}

async fn transact(worker: &mut WorkloadClient, spec: Value) -> Option<u64> {
    write(worker, NAMESPACE, "transactions", spec).await
}

async fn delete_and_restore_namespace(worker: &mut WorkloadClient) {
    worker.ask("DELETE", "/api/v1/namespaces/undo", Value::Null).await;
    // The restore is refused until the deletion has ended.
    for _ in 0..8 {
        rt::sleep(std::time::Duration::from_millis(400)).await;
        if write(worker, NAMESPACE, "restores", json!({"object": "ns/undo"})).await.is_some() {
            return;
        }
    }
}

fn application(worker: &mut WorkloadClient, map: &str) -> Value {
    let object = |api_version: &str, kind: &str, name: &str, field: &str, value: Value| {
        let metadata = json!({"name": name});
        json!({"apiVersion": api_version, "kind": kind, "metadata": metadata, field: value})
    };
    let labels = json!({"app": "undo"});
    let image = format!("registry.example/web:{}", worker.random.between(1, 2));
    let pod = json!({
        "terminationGracePeriodSeconds": 1,
        "containers": [{"name": "c", "image": image, "command": ["run"]}],
    });
    let web = json!({
        "selector": {"matchLabels": labels},
        "template": {"metadata": {"labels": labels}, "spec": pod},
    });
    let service = json!({"selector": labels, "ports": [{"port": worker.random.between(80, 81)}]});
    let data = json!({format!("k{}", worker.random.below(3)): worker.random.below(3).to_string()});
    json!([
        object("v1", "Namespace", NAMESPACE, "spec", json!({})),
        object("v1", "ConfigMap", map, "data", data),
        object("v1", "Service", "web", "spec", service),
        object("apps/v1", "Deployment", "web", "spec", web),
    ])
}
