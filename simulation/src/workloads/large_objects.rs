//! Clients that write a few megabytes, so that appends, snapshots and segments reach their limits
//! in a short run.
use super::worker::{Workload, WorkloadClient};
use serde_json::json;

pub(super) const WORKLOAD: Workload = Workload {
    name: "large-objects",
    description: "create ConfigMaps of up to 400 kB",
    clients_max: 1,
    act: |worker| Box::pin(act(worker)),
};

const NAMESPACE: &str = "large-objects";
/// This bounds the cost of a run.
const OBJECTS_MAX: usize = 20;

async fn act(worker: &mut WorkloadClient) {
    if worker.harness.newest_view().count("configmaps", Some(NAMESPACE)) >= OBJECTS_MAX {
        return;
    }
    // Random text stays large if it is compressed.
    let words = *worker.random.pick(&[1_000, 5_000, 20_000]);
    let text: String = (0..words).map(|_| worker.random.bits().to_string()).collect();
    let name = format!("large-{:x}", worker.random.bits());
    let map = json!({"metadata": {"name": name}, "data": {"text": text}});
    worker.create(NAMESPACE, "configmaps", map).await;
}
