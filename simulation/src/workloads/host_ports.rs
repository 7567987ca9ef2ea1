//! Clients that create and delete pods with host ports. Each port has at most as many pods as there
//! are nodes, so all can be scheduled.
use super::worker::{Workload, WorkloadClient};
use serde_json::{Value, json};

pub(super) const WORKLOAD: Workload = Workload {
    name: "host-ports",
    description: "create and delete pods with host ports, at most as many for each port as there \
        are nodes",
    clients_max: 2,
    act: |worker| Box::pin(act(worker)),
};

const PORTS: [u16; 2] = [8_080, 9_090];
const NAMESPACE_PATH: &str = "/api/v1/namespaces/ports";

async fn act(worker: &mut WorkloadClient) {
    let port = *worker.random.pick(&PORTS);
    let name = format!("port-{port}-{}", worker.random.below(worker.nodes.max(1)));
    if worker.random.chance(350) {
        worker.ask("DELETE", &format!("{NAMESPACE_PATH}/pods/{name}"), Value::Null).await;
        return;
    }
    let container = json!({"name": "c", "image": "registry.example/web:1", "command": ["run"],
        "ports": [{"containerPort": port, "hostPort": port}]});
    let spec =
        json!({"terminationGracePeriodSeconds": worker.random.below(5), "containers": [container]});
    let body = json!({"apiVersion": "v1", "kind": "Pod", "metadata": {"name": name}, "spec": spec});
    if matches!(worker.ask("POST", &format!("{NAMESPACE_PATH}/pods"), body).await, Some((404, _))) {
        worker.namespace("ports").await;
    }
}
