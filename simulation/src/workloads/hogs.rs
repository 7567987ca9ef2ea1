//! Clients that now and then create a pod that fills its node's disk or takes all its memory. Only
//! an eviction ends such a pod.
use super::worker::{Workload, WorkloadClient};
use serde_json::{Value, json};
use std::time::Duration;

pub(super) const WORKLOAD: Workload = Workload {
    name: "hogs",
    description: "create pods that fill the disk or the memory of their node",
    clients_max: 1,
    act: |worker| Box::pin(act(worker)),
};

const PODS_PATH: &str = "/api/v1/namespaces/hogs/pods";
/// The mean pause after each pod, so that most nodes are usable most of the time.
const PAUSE_MILLIS: u64 = 15_000;

async fn act(worker: &mut WorkloadClient) {
    worker.namespace("hogs").await;
    let path = format!("{PODS_PATH}/hog-{}", worker.random.below(4));
    if worker.random.chance(200) {
        worker.ask("DELETE", &path, Value::Null).await;
        return;
    }

    let program = *worker.random.pick(&["fill", "allocate"]);
    let command = [program, &worker.random.between(1_000, 8_000).to_string()].map(str::to_owned);
    let spec = json!({
        "restartPolicy": *worker.random.pick(&["Always", "Never"]),
        "containers": [{"name": "c", "image": "registry.example/web:1", "command": command}],
    });
    let metadata = json!({"name": path.rsplit('/').next()});
    let pod = json!({"apiVersion": "v1", "kind": "Pod", "metadata": metadata, "spec": spec});
    if matches!(worker.ask("POST", PODS_PATH, pod).await, Some((201, _))) {
        rt::sleep(Duration::from_millis(worker.random.below(2 * PAUSE_MILLIS))).await;
    }
}
