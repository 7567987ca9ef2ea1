//! A client whose pods restrict where they may run, while it changes the nodes' labels and taints.
use super::steps::server_spec;
use super::timers::answer;
use super::worker::{Workload, WorkloadClient};
use crate::evidence::placement::Placement;
use crate::evidence::scheduling::node_of;
use crate::world::random::RandomStream;
use api::unstructured::items;
use model::object::Object;
use serde_json::{Value, json};

pub(super) const WORKLOAD: Workload = Workload {
    name: "placements",
    description: "create and delete pods with selectors, affinities, spread constraints and \
        tolerations; label and taint nodes",
    clients_max: 1,
    act: |worker| Box::pin(act(worker)),
};

pub(crate) const NAMESPACE: &str = "placements";
/// The key of the only taint that the client sets.
pub(crate) const TAINT: &str = "example.com/repair";
const PODS: &str = "/api/v1/namespaces/placements/pods";
const RACK: &str = "example.com/rack";
const FINALIZER: &str = "rutter.dev/placement";
const GROUPS: [&str; 2] = ["x", "y"];
/// The number of names for pods. It keeps them from filling a node.
const PODS_MAX: u64 = 12;
/// How often a change of the taints is tried. It conflicts with each other write of the Node.
const TAINT_ATTEMPTS: usize = 10;

async fn act(worker: &mut WorkloadClient) {
    let node = worker.random.between(1, worker.nodes);
    match worker.random.below(20) {
        0..=9 => create_pod(worker).await,
        10..=12 => worker.ask_about_any("DELETE", PODS, Value::Null).await,
        13..=16 => worker.label_any_node(RACK).await,
        17 => _ = set_taint(worker, node, None).await,
        _ => {
            let effect = *worker.random.pick(&["NoSchedule", "PreferNoSchedule", "NoExecute"]);
            let value = *worker.random.pick(&["a", "b"]);
            let taint = json!({"key": TAINT, "value": value, "effect": effect});
            set_taint(worker, node, Some(taint)).await;
        }
    }
}

async fn create_pod(worker: &mut WorkloadClient) {
    let random = &mut worker.random;
    let name = format!("pod-{}", random.below(PODS_MAX));
    let metadata = json!({"name": name, "labels": {"group": random.pick(&GROUPS)}});
    let mut pod = json!({"metadata": metadata, "spec": server_spec()});
    pod["spec"]["tolerations"] = draw_tolerations(random).into();
    for _ in 0..random.between(1, 2) {
        add_constraint(random, &mut pod["spec"]);
    }

    // Such a pod bypasses the scheduler, which `cloud_zone_first` forbids. Its node may reject it,
    // or may not exist.
    if random.chance(100) && !worker.harness.scenario.has_cloud() {
        pod["spec"]["nodeName"] = json!(random.pick(&["n1", "missing"]));
        pod["metadata"]["finalizers"] =
            Vec::from_iter(random.chance(400).then_some(FINALIZER)).into();
    }
    worker.create(NAMESPACE, "pods", pod).await;
}

/// Adds one of the constraints that `Placement` understands.
fn add_constraint(random: &mut RandomStream, spec: &mut Value) {
    const REQUIRED: &str = "requiredDuringSchedulingIgnoredDuringExecution";
    let mut term = json!({
        "topologyKey": random.pick(&[RACK, "kubernetes.io/hostname"]),
        "labelSelector": {"matchLabels": {"group": random.pick(&GROUPS)}},
    });
    match random.below(7) {
        0 => spec["nodeSelector"] = json!({RACK: "a"}),
        1 => {
            let terms: Vec<Value> = (0..random.between(1, 2)).map(|_| node_term(random)).collect();
            spec["affinity"]["nodeAffinity"] = json!({REQUIRED: {"nodeSelectorTerms": terms}});
        }
        2 => spec["affinity"]["podAffinity"] = json!({REQUIRED: [term]}),
        3 => spec["affinity"]["podAntiAffinity"] = json!({REQUIRED: [term]}),
        _ => {
            term["maxSkew"] = 1.into();
            term["whenUnsatisfiable"] = "DoNotSchedule".into();
            spec["topologySpreadConstraints"] = json!([term]);
        }
    }
}

fn node_term(random: &mut RandomStream) -> Value {
    let operator = *random.pick(&["In", "NotIn", "Exists", "DoesNotExist"]);
    let values = Vec::from_iter(operator.ends_with("In").then_some("a"));
    json!({"matchExpressions": [{"key": RACK, "operator": operator, "values": values}]})
}

/// Draws tolerations whose time can run out within a short run.
fn draw_tolerations(random: &mut RandomStream) -> Vec<Value> {
    let seconds = *random.pick(&[0, 3, 6]);
    let for_a_while = |key| {
        json!({
            "key": key, "operator": "Exists", "effect": "NoExecute", "tolerationSeconds": seconds,
        })
    };
    let mut tolerations = match random.below(4) {
        0 => Vec::new(),
        1 => vec![json!({"key": TAINT, "value": "a"})],
        2 => vec![json!({"key": TAINT, "operator": "Exists", "effect": "NoSchedule"})],
        _ => vec![for_a_while(TAINT)],
    };
    if random.chance(500) {
        let lost = ["node.kubernetes.io/not-ready", "node.kubernetes.io/unreachable"];
        tolerations.extend(lost.map(for_a_while));
    }
    tolerations
}

/// Replaces or removes the workload's taint, and leaves the others. Returns whether it succeeded.
async fn set_taint(worker: &mut WorkloadClient, node: u64, taint: Option<Value>) -> bool {
    let path = format!("/api/v1/nodes/n{node}");
    for _ in 0..TAINT_ATTEMPTS {
        let node = answer(worker, "GET", &path, Value::Null).await;
        let Some(version) = node["metadata"]["resourceVersion"].as_str() else { return false };
        let mut taints = items(&node, "/spec/taints").to_vec();
        taints.retain(|other| other["key"] != TAINT);
        taints.extend(taint.clone());
        let change = json!({"metadata": {"resourceVersion": version}, "spec": {"taints": taints}});
        if let Some((200, _)) = worker.ask("PATCH", &path, change).await {
            return true;
        }
    }
    false
}

/// Removes the workload's taints. Returns whether all writes succeeded.
pub(super) async fn remove_taints(worker: &mut WorkloadClient) -> bool {
    let mut succeeded = true;
    if worker.harness.scenario.has_workload(WORKLOAD.name) {
        for node in 1..=worker.nodes {
            succeeded &= set_taint(worker, node, None).await;
        }
    }
    succeeded
}

/// Deletes only the pods that fit nowhere, so the run fails if the scheduler overlooks a node.
/// Returns whether no pod waits for a node or for the workload's finalizer.
pub(super) async fn clean_up(worker: &mut WorkloadClient) -> bool {
    let view = worker.harness.newest_view();
    let fits_nowhere = |pod: &Object| {
        node_of(pod).is_empty() && !Placement::of(&view, NAMESPACE).has_node_for(pod)
    };
    worker.delete_pods(NAMESPACE, fits_nowhere).await
        && worker.remove_finalizer(NAMESPACE, "pods", FINALIZER).await
        && view.list("pods", Some(NAMESPACE)).all(|pod| !node_of(pod).is_empty())
}
