//! A tenant and a node that store the largest objects that they can, and an administrator who
//! removes them. The other workloads must keep their service.
use super::worker::{Workload, WorkloadClient};
use crate::harness::api_client::ApiRequest;
use model::limits::OBJECT_BYTES_MAX;
use serde_json::{Value, json};

pub(super) const WORKLOAD: Workload = Workload {
    name: "hostile",
    description: "store the largest objects as a tenant and as a node, and remove them",
    clients_max: 1,
    act: |worker| Box::pin(act(worker)),
};

/// The name of the tenant, of its namespace, and of the node.
pub(crate) const HOSTILE: &str = "hostile";
const PODS: &str = "/api/v1/namespaces/hostile/pods";
const POD: &str = "/api/v1/namespaces/hostile/pods/hostile";
const NODE: &str = "/api/v1/nodes/hostile";

async fn act(worker: &mut WorkloadClient) {
    let metadata = json!({"name": HOSTILE});
    if worker.random.chance(300) {
        worker.ask("POST", "/api/v1/nodes", json!({"metadata": metadata})).await;
        pad(worker, "system:node:hostile", NODE).await;
        remove(worker, "PATCH", NODE, json!({"spec": {"unschedulable": true}})).await;
        return remove(worker, "DELETE", NODE, Value::Null).await;
    }

    worker.namespace(HOSTILE).await;
    let rbac = "/apis/rbac.authorization.k8s.io/v1/namespaces/hostile";
    let rules = json!([{"apiGroups": [""], "resources": ["pods"], "verbs": ["*"]}]);
    worker
        .ask("POST", &format!("{rbac}/roles"), json!({"metadata": metadata, "rules": rules}))
        .await;
    let binding = json!({
        "metadata": metadata, "roleRef": {"kind": "Role", "name": HOSTILE},
        "subjects": [{"kind": "User", "name": HOSTILE}],
    });
    worker.ask("POST", &format!("{rbac}/rolebindings"), binding).await;

    let pod = json!({"metadata": metadata, "spec": pod_spec(worker)});
    ask_as(worker, HOSTILE, "POST", PODS, pod).await;
    rt::sleep(std::time::Duration::from_millis(worker.random.below(3_000))).await;
    pad(worker, HOSTILE, POD).await;
    remove(worker, "DELETE", POD, Value::Null).await;
}

fn pod_spec(worker: &mut WorkloadClient) -> Value {
    let mut container = json!({"name": "c", "image": "registry.example/web:1"});
    if worker.random.chance(500) {
        container["env"] = vec![json!({"name": "A", "value": "$(A)$(A)"}); 64].into();
    }
    json!({"containers": [container], "terminationGracePeriodSeconds": 1})
}

/// Grows the object to the limit that the first refusal names.
async fn pad(worker: &mut WorkloadClient, user: &str, path: &str) {
    let patch = |bytes| {
        let entry = json!({
            "manager": "a", "operation": "Apply", "apiVersion": "v1", "fieldsType": "FieldsV1",
            "fieldsV1": {format!("f:{}", "a".repeat(bytes)): {}},
        });
        json!({"metadata": {"managedFields": [entry]}})
    };
    let refusal = ask_as(worker, user, "PATCH", path, patch(OBJECT_BYTES_MAX)).await;
    let words = refusal["message"].as_str().unwrap_or_default().split(' ');
    let numbers: Vec<usize> = words.filter_map(|word| word.parse().ok()).collect();
    if let ([limit, size], Some(413)) = (&numbers[..], refusal["code"].as_u64()) {
        ask_as(worker, user, "PATCH", path, patch(OBJECT_BYTES_MAX + limit - size)).await;
    }
}

pub(super) async fn ask_as(
    worker: &mut WorkloadClient,
    user: &str,
    method: &str,
    path: &str,
    body: Value,
) -> Value {
    let request = ApiRequest { user: user.into(), ..ApiRequest::json(method, path, body) };
    worker.send(request).await.map(|(_, answer)| answer).unwrap_or_default()
}

async fn remove(worker: &mut WorkloadClient, method: &str, path: &str, body: Value) {
    let code = worker.ask(method, path, body).await.map(|(code, _)| code);
    assert!(!matches!(code, Some(413 | 507)), "a limit refuses {method} {path}: {code:?}");
}

/// Removes what a fault has left. Returns whether that has succeeded.
pub(super) async fn clean_up(worker: &mut WorkloadClient) -> bool {
    for path in [POD, NODE] {
        if !matches!(worker.ask("DELETE", path, Value::Null).await, Some((200 | 404, _))) {
            return false;
        }
    }
    true
}
