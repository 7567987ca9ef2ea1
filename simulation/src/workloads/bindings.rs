//! Clients that act as a second scheduler, and compete with the built-in one for the same pods.
use super::worker::{Workload, WorkloadClient};
use serde_json::{Value, json};

pub(super) const WORKLOAD: Workload = Workload {
    name: "bindings",
    description: "create a pod, bind it at the same time as the scheduler, and delete it",
    clients_max: 6,
    act: |worker| Box::pin(act(worker)),
};

const PODS: &str = "/api/v1/namespaces/default/pods";

async fn act(worker: &mut WorkloadClient) {
    let name = format!("bound-{:x}", worker.random.bits());
    let container = json!({"name": "c", "image": "registry.example/web:1", "command": ["run"]});
    let pod = json!({"metadata": {"name": name}, "spec": {"containers": [container]}});
    worker.ask("POST", PODS, pod).await;

    let node = format!("n{}", worker.random.between(1, worker.nodes));
    let binding = json!({"metadata": {"name": name}, "target": {"kind": "Node", "name": node}});
    worker.ask("POST", &format!("{PODS}/{name}/binding"), binding).await;
    worker.ask("DELETE", &format!("{PODS}/{name}"), Value::Null).await;
}
