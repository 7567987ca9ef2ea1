//! A client that makes the cloud add and remove nodes, and changes Services of type LoadBalancer.
//! A scenario with this workload has a cloud provider.
use super::worker::{Workload, WorkloadClient};
use crate::adapters::cloud::POOL_LABEL;
use serde_json::{Value, json};
use std::time::Duration;

pub(super) const WORKLOAD: Workload = Workload {
    name: crate::scenario::CLOUD_WORKLOAD,
    description: "run pods that need new nodes from the cloud, some with a budget or a local \
        volume, and change load balancers",
    clients_max: 1,
    act: |worker| Box::pin(act(worker)),
};

const DEPLOYMENTS: &str = "/apis/apps/v1/namespaces/default/deployments";
const BUDGETS: &str = "/apis/policy/v1/namespaces/default/poddisruptionbudgets";
const CORE: &str = "/api/v1/namespaces/default";
/// Each of its pods needs an added node of its own.
const LARGE: &str = "large";
/// Its pods fit anywhere, so a drain can move them.
const SMALL: &str = "small";
/// A pod and its claim, whose volume is on an added node.
const KEEPER: &str = "keeper";
/// A node takes seconds to come and to go.
const EXTRA_PAUSE: Duration = Duration::from_millis(500);

async fn act(worker: &mut WorkloadClient) {
    match worker.random.below(20) {
        0..=5 => {
            let replicas = *worker.random.pick(&[0, 0, 1, 2, 3, 5]);
            apply(worker, DEPLOYMENTS, deployment(LARGE, replicas, on_added_node("2500m"))).await;
        }
        6..=8 => {
            let replicas = worker.random.between(2, 6);
            apply(worker, DEPLOYMENTS, deployment(SMALL, replicas, pod_spec("10m"))).await;
            let spec = json!({"maxUnavailable": 1, "selector": {"matchLabels": {"app": SMALL}}});
            worker.ask("POST", BUDGETS, json!({"metadata": {"name": SMALL}, "spec": spec})).await;
        }
        9 => use_local_volume(worker).await,
        _ => change_service(worker).await,
    }
    rt::sleep(EXTRA_PAUSE).await;
}

/// Removes the pods that may fit nowhere. Returns whether they are gone.
pub(super) async fn clean_up(worker: &mut WorkloadClient) -> bool {
    for path in [format!("{DEPLOYMENTS}/{LARGE}"), format!("{CORE}/pods/{KEEPER}")] {
        if !matches!(worker.ask("DELETE", &path, Value::Null).await, Some((200 | 404, _))) {
            return false;
        }
    }
    true
}

fn pod_spec(cpu: &str) -> Value {
    let container = json!({
        "name": "c", "image": "registry.example/web:1", "command": ["run"],
        "resources": {"requests": {"cpu": cpu}},
    });
    json!({"terminationGracePeriodSeconds": 1, "containers": [container]})
}

fn on_added_node(cpu: &str) -> Value {
    let mut spec = pod_spec(cpu);
    spec["nodeSelector"] = json!({POOL_LABEL.0: POOL_LABEL.1});
    spec
}

fn deployment(name: &str, replicas: u64, pod: Value) -> Value {
    let labels = json!({"app": name});
    let template = json!({"metadata": {"labels": labels}, "spec": pod});
    let spec =
        json!({"replicas": replicas, "selector": {"matchLabels": labels}, "template": template});
    json!({"metadata": {"name": name}, "spec": spec})
}

/// Creates the object, or changes its spec.
async fn apply(worker: &mut WorkloadClient, collection: &str, object: Value) {
    if let Some((409, _)) = worker.ask("POST", collection, object.clone()).await {
        let path = format!("{collection}/{}", super::worker::name(&object));
        worker.ask("PATCH", &path, json!({"spec": object["spec"]})).await;
    }
}

/// Starts the pod, or deletes it. The claim stays, so its node must stay too.
async fn use_local_volume(worker: &mut WorkloadClient) {
    let resources = json!({"requests": {"storage": "1Gi"}});
    let spec = json!({"accessModes": ["ReadWriteOnce"], "resources": resources});
    let claim = json!({"metadata": {"name": KEEPER}, "spec": spec});
    worker.ask("POST", &format!("{CORE}/persistentvolumeclaims"), claim).await;

    let mut spec = on_added_node("10m");
    spec["volumes"] = json!([{"name": "data", "persistentVolumeClaim": {"claimName": KEEPER}}]);
    let pod = json!({"metadata": {"name": KEEPER}, "spec": spec});
    if let Some((409, _)) = worker.ask("POST", &format!("{CORE}/pods"), pod).await {
        worker.ask("DELETE", &format!("{CORE}/pods/{KEEPER}"), Value::Null).await;
    }
}

async fn change_service(worker: &mut WorkloadClient) {
    let all = format!("{CORE}/services");
    let name = *worker.random.pick(&["left", "right", "other"]);
    let ports = json!([{"port": worker.random.between(80, 81), "targetPort": 8_080}]);
    let mut spec = json!({"type": "LoadBalancer", "selector": {"app": SMALL}, "ports": ports});
    if name == "other" {
        spec["loadBalancerClass"] = "example.com/other".into();
    }
    let one = format!("{all}/{name}");
    match worker.random.below(10) {
        0..=5 => apply(worker, &all, json!({"metadata": {"name": name}, "spec": spec})).await,
        6 => _ = worker.ask("PATCH", &one, json!({"spec": {"type": "ClusterIP"}})).await,
        _ => _ = worker.ask("DELETE", &one, Value::Null).await,
    }
}
