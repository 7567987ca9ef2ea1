//! Clients that send conflicting requests for one object at nearly the same time, through all
//! members. Each action has new objects, so no later action repairs what a race has left behind.
use super::worker::{Workload, WorkloadClient};
use crate::harness::api_client::ApiRequest;
use crate::world::random::RandomStream;
use serde_json::{Value, json};

pub(super) const WORKLOAD: Workload = Workload {
    name: "races",
    description: "change and delete an owner, its dependents and its namespace at the same time, \
        with finalizers, policies and preconditions",
    clients_max: 1,
    act: |worker| Box::pin(act(worker)),
};

/// It stays on an object until a client removes it.
const FINALIZER: &str = "rutter.dev/race";
const NAMESPACE: &str = "races";

async fn act(worker: &mut WorkloadClient) {
    let name = format!("race-{:x}", worker.random.bits());
    if worker.random.chance(250) {
        race_for_namespace(worker, &name).await;
    } else {
        race_for_owner(worker, &name).await;
    }
}

/// Creates a namespace, and fills it while it is deleted.
async fn race_for_namespace(worker: &mut WorkloadClient, name: &str) {
    worker.namespace(name).await;
    let path = format!("/api/v1/namespaces/{name}");
    let mut requests = vec![ApiRequest::json("DELETE", &path, Value::Null)];
    for number in 0..3 {
        let map = json!({"metadata": {"name": format!("m{number}")}});
        requests.push(ApiRequest::json("POST", &format!("{path}/configmaps"), map));
    }
    worker.send_together(requests).await;
}

/// Creates a ConfigMap with a dependent, and sends a few requests about it.
async fn race_for_owner(worker: &mut WorkloadClient, name: &str) {
    let finalizers = Vec::from_iter(worker.random.chance(300).then_some(FINALIZER));
    let owner = json!({"metadata": {"name": name, "finalizers": finalizers}});
    let Some(owner) = worker.create(NAMESPACE, "configmaps", owner).await else { return };
    let request = create_dependent(&mut worker.random, &owner["metadata"]);
    worker.send(request).await;

    let count = worker.random.between(2, 4);
    let requests = (0..count).map(|_| draw_request(&mut worker.random, &owner["metadata"]));
    let requests = requests.collect();
    worker.send_together(requests).await;
}

/// Draws a request about the ConfigMap with the metadata `owner`.
fn draw_request(random: &mut RandomStream, owner: &Value) -> ApiRequest {
    let path = path_of(owner["name"].as_str().unwrap_or_default());
    let patch = |change| ApiRequest::json("PATCH", &path, change);
    match random.below(10) {
        0 => create_dependent(random, owner),
        1 => patch(json!({"data": {"value": random.bits().to_string()}})),
        2 => patch(json!({"metadata": {"finalizers": [FINALIZER]}})),
        3 => patch(json!({"metadata": {"finalizers": null}})),
        _ => {
            let policy = *random.pick(&["Background", "Foreground", "Orphan"]);
            let mut options = json!({"kind": "DeleteOptions", "propagationPolicy": policy});
            if random.chance(500) {
                let field = *random.pick(&["uid", "resourceVersion"]);
                options["preconditions"] = json!({field: owner[field]});
            }
            ApiRequest::json("DELETE", &path, options)
        }
    }
}

/// Returns the request that creates another dependent of `owner`.
fn create_dependent(random: &mut RandomStream, owner: &Value) -> ApiRequest {
    let reference = json!({
        "apiVersion": "v1", "kind": "ConfigMap", "name": owner["name"], "uid": owner["uid"],
        "blockOwnerDeletion": random.chance(700),
    });
    let metadata = json!({
        "name": format!("dependent-{:x}", random.bits()), "ownerReferences": [reference],
        "finalizers": Vec::from_iter(random.chance(200).then_some(FINALIZER)),
    });
    let path = format!("/api/v1/namespaces/{NAMESPACE}/configmaps");
    ApiRequest::json("POST", &path, json!({"metadata": metadata}))
}

fn path_of(name: &str) -> String {
    format!("/api/v1/namespaces/{NAMESPACE}/configmaps/{name}")
}

/// Removes the workload's finalizer, so that all deletions can end. Returns whether none was left.
pub(super) async fn clean_up(worker: &mut WorkloadClient) -> bool {
    worker.remove_finalizer(NAMESPACE, "configmaps", FINALIZER).await
}
