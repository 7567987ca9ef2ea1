//! Clients whose pods compete for the nodes' memory, so that the scheduler must preempt pods and
//! hold groups back.
//!
//! Other workloads request little or no memory, so their pods still find nodes.
use super::worker::{Workload, WorkloadClient, items};
use crate::scenario::size::NODE_MEMORY_BYTES;
use serde_json::{Value, json};

pub(super) const WORKLOAD: Workload = Workload {
    name: "priorities",
    description: "create large pods of several priorities, alone and in groups, under a disruption \
        budget",
    clients_max: 2,
    act: |worker| Box::pin(act(worker)),
};

const PODS: &str = "/api/v1/namespaces/priorities/pods";
const GROUPS: &str = "/apis/scheduling.k8s.io/v1alpha2/namespaces/priorities/podgroups";
const BUDGETS: &str = "/apis/policy/v1/namespaces/priorities/poddisruptionbudgets";
/// The name, value and preemption policy of each PriorityClass.
const CLASSES: [(&str, i32, &str); 4] = [
    ("low", -10, "PreemptLowerPriority"),
    ("medium", 10, "PreemptLowerPriority"),
    ("high", 20, "PreemptLowerPriority"),
    ("patient", 30, "Never"),
];
/// The number of names for single pods. Three nodes cannot hold so many.
const SINGLE_PODS: u64 = 10;
const GROUP_SIZE: u64 = 2;

async fn act(worker: &mut WorkloadClient) {
    let name = format!("single-{}", worker.random.below(SINGLE_PODS));
    let path = format!("{PODS}/{name}");
    match worker.random.below(20) {
        0..=9 => {
            let class = *worker.random.pick(&["low", "low", "medium", "high", "patient"]);
            let percent = *worker.random.pick(&[45, 45, 90]);
            let mut pod = pod(worker, &name, class, percent);
            if worker.random.chance(100) {
                pod["spec"]["schedulingGates"] = json!([{"name": "example.com/wait"}]);
            }
            create(worker, pod).await;
        }
        10..=11 => create_group(worker).await,
        // This write races with the scheduler's commands for the pod. It also removes the pod's
        // gate.
        12..=15 => {
            let labels = json!({"guarded": worker.random.chance(500).to_string()});
            worker
                .ask(
                    "PATCH",
                    &path,
                    json!({"metadata": {"labels": labels}, "spec": {"schedulingGates": null}}),
                )
                .await;
        }
        16..=18 => _ = worker.ask("DELETE", &path, Value::Null).await,
        _ => _ = worker.ask("DELETE", &format!("{PODS}?labelSelector=group"), Value::Null).await,
    }
}

/// Builds a pod that requests `percent` of a node's memory.
fn pod(worker: &mut WorkloadClient, name: &str, class: &str, percent: u64) -> Value {
    let container = json!({"name": "c", "image": "registry.example/web:1", "command": ["run"],
        "resources": {"requests": {"memory": (NODE_MEMORY_BYTES / 100 * percent).to_string()}}});
    json!({
        "apiVersion": "v1", "kind": "Pod",
        "metadata": {"name": name, "labels": {"guarded": worker.random.chance(400).to_string()}},
        "spec": {
            "priorityClassName": class, "terminationGracePeriodSeconds": worker.random.below(3),
            "containers": [container],
        },
    })
}

/// Creates a pod, or the namespace and the classes if they are missing.
async fn create(worker: &mut WorkloadClient, pod: Value) {
    if !matches!(worker.ask("POST", PODS, pod).await, Some((403 | 404, _))) {
        return;
    }
    worker.namespace("priorities").await;
    let budget = json!({
        "apiVersion": "policy/v1", "kind": "PodDisruptionBudget",
        "metadata": {"name": "guarded"},
        "spec": {"minAvailable": 2, "selector": {"matchLabels": {"guarded": "true"}}},
    });
    worker.ask("POST", BUDGETS, budget).await;
    for (name, value, policy) in CLASSES {
        let class = json!({
            "apiVersion": "scheduling.k8s.io/v1", "kind": "PriorityClass",
            "metadata": {"name": name},
            "value": value, "preemptionPolicy": policy,
        });
        worker.ask("POST", "/apis/scheduling.k8s.io/v1/priorityclasses", class).await;
    }
}

async fn create_group(worker: &mut WorkloadClient) {
    let group = json!({
        "apiVersion": "scheduling.k8s.io/v1alpha2", "kind": "PodGroup",
        "metadata": {"name": "team"},
        "spec": {"schedulingPolicy": {"gang": {"minCount": GROUP_SIZE}}},
    });
    worker.ask("POST", GROUPS, group).await;
    for number in 0..GROUP_SIZE {
        let percent = *worker.random.pick(&[2, 2, 45]);
        let mut pod = pod(worker, &format!("team-{number}"), "medium", percent);
        pod["metadata"]["labels"]["group"] = "team".into();
        pod["spec"]["schedulingGroup"] = json!({"podGroupName": "team"});
        create(worker, pod).await;
    }
}

/// Deletes the pods, because they cannot all run. Returns whether none is left.
pub(super) async fn clean_up(worker: &mut WorkloadClient) -> bool {
    let Some((200, list)) = worker.ask("GET", PODS, Value::Null).await else { return false };
    if items(&list).next().is_none() {
        return true;
    }
    worker.ask("DELETE", PODS, Value::Null).await;
    false
}
