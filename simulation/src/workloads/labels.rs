//! Clients that change which pods belong to which Services and disruption budgets. A watcher of
//! every run selects one of their labels, so pods enter and leave its watch.
use super::rollouts::DEPLOYMENTS as APPS;
use super::worker::{Workload, WorkloadClient};
use serde_json::{Value, json};

pub(super) const WORKLOAD: Workload = Workload {
    name: "labels",
    description: "change the labels of pods, and the selectors of Services and a budget; list by \
        label; replace the Services",
    clients_max: 2,
    act: |worker| Box::pin(act(worker)),
};

const NAMESPACE: &str = "labels";
const PODS: &str = "/api/v1/namespaces/labels/pods";
const SERVICES: &str = "/api/v1/namespaces/labels/services";
const BUDGETS: &str = "/apis/policy/v1/namespaces/labels/poddisruptionbudgets";

async fn act(worker: &mut WorkloadClient) {
    let app = *worker.random.pick(&APPS);
    match worker.random.below(10) {
        0..=3 => label_pod(worker, app).await,
        4..=7 => change_service(worker, app).await,
        8 => change_budget(worker, app).await,
        _ => _ = worker.ask("GET", &format!("{PODS}?labelSelector=app%3D{app}"), Value::Null).await,
    }
}

/// Sets or removes the label of a pod, or creates the pod.
async fn label_pod(worker: &mut WorkloadClient, app: &str) {
    let name = format!("pod-{}", worker.random.below(3));
    let change = json!({"metadata": {"labels": {"app": worker.random.chance(800).then_some(app)}}});
    if let Some((404, _)) = worker.ask("PATCH", &format!("{PODS}/{name}"), change).await {
        let container = json!({"name": "c", "image": "registry.example/web:1", "command": ["run"]});
        let pod = json!({
            "metadata": {"name": name, "labels": {"app": app}},
            "spec": {"terminationGracePeriodSeconds": 1, "containers": [container]},
        });
        worker.create(NAMESPACE, "pods", pod).await;
    }
}

/// Lets a Service select `app`, or replaces it by one with a new name.
async fn change_service(worker: &mut WorkloadClient, app: &str) {
    let Some((200, list)) = worker.ask("GET", SERVICES, Value::Null).await else { return };
    let port = json!({"port": 80, "targetPort": 8_080 + worker.random.below(2)});
    let spec = json!({"selector": {"app": app}, "ports": [port]});
    let position = *worker.random.pick(&[0_usize, 1]);
    if let Some(name) = list["items"][position]["metadata"]["name"].as_str() {
        let path = format!("{SERVICES}/{name}");
        if worker.random.chance(500) {
            worker.ask("PATCH", &path, json!({"spec": spec})).await;
            return;
        }
        worker.ask("DELETE", &path, Value::Null).await;
    }
    let name = format!("service-{:x}", worker.random.bits());
    worker.create(NAMESPACE, "services", json!({"metadata": {"name": name}, "spec": spec})).await;
}

/// Lets the budget select `app`. It allows all evictions, so that nodes can still be drained.
async fn change_budget(worker: &mut WorkloadClient, app: &str) {
    let budget = json!({"metadata": {"name": "budget"}, "spec": {
        "minAvailable": 0, "unhealthyPodEvictionPolicy": "AlwaysAllow",
        "selector": {"matchLabels": {"app": app}},
    }});
    if let Some((409, _)) = worker.ask("POST", BUDGETS, budget.clone()).await {
        worker.ask("PATCH", &format!("{BUDGETS}/budget"), budget).await;
    }
}
