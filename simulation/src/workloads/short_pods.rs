//! Clients whose pods end or are replaced soon, at any step of their start. The pods mount a
//! ConfigMap and a Secret that change. Finished pods stay, so convergence checks what they hold.
use super::worker::{Workload, WorkloadClient, items, name};
use crate::harness::api_client::ApiRequest;
use serde_json::{Value, json};

pub(super) const WORKLOAD: Workload = Workload {
    name: "short-pods",
    description: "run pods that end soon, replace others at once, and change the ConfigMaps and \
        Secrets that they mount",
    clients_max: 1,
    act: |worker| Box::pin(act(worker)),
};

const NAMESPACE: &str = "short-pods";
const PODS: &str = "/api/v1/namespaces/short-pods/pods";
const FINALIZER: &str = "rutter.dev/short-pod";
/// Each group has a ConfigMap and a Secret of its name, and usually one running pod.
const GROUPS: [&str; 3] = ["a", "b", "c"];
/// The number of names for pods that end. It keeps them from filling a node.
const ENDING_PODS: u64 = 24;
/// The same for pods that need a label of their node.
const SELECTIVE_PODS: u64 = 16;
const TURN_LABEL: &str = "rutter.dev/short-pod-turn";

async fn act(worker: &mut WorkloadClient) {
    let group = *worker.random.pick(&GROUPS);
    match worker.random.below(10) {
        0..=1 => replace_pods(worker).await,
        2..=6 => run_ending_pod(worker).await,
        7 => run_selective_pod(worker).await,
        _ => change_sources(worker, group).await,
    }
}

/// Creates a new pod in each group, and deletes the old ones at the same time. The pods name their
/// node, so that it often learns of both changes in one step.
async fn replace_pods(worker: &mut WorkloadClient) {
    let path = format!("{PODS}?labelSelector=group");
    let Some((200, list)) = worker.ask("GET", &path, Value::Null).await else { return };
    let mut requests = Vec::new();
    for (number, group) in (0..).zip(GROUPS) {
        if items(&list).next().is_none() {
            change_sources(worker, group).await;
        }
        let mut new = pod(&format!("{group}-{:x}", worker.random.bits()), group, &["run"]);
        new["metadata"]["labels"] = json!({"group": group});
        new["spec"]["nodeName"] = format!("n{}", 1 + number % worker.nodes).into();
        // The node may refuse the pod, which must then count as finished.
        new["spec"]["restartPolicy"] = "OnFailure".into();
        if worker.random.chance(200) {
            new["metadata"]["finalizers"] = json!([FINALIZER]);
        }
        requests.push(ApiRequest::json("POST", PODS, new));
    }

    for old in items(&list).filter(|pod| pod["metadata"]["deletionTimestamp"].is_null()) {
        // Force would not remove a pod with a finalizer any sooner.
        let is_forced = old["metadata"]["finalizers"].is_null() && worker.random.chance(800);
        let query = if is_forced { "?gracePeriodSeconds=0" } else { "" };
        let path = format!("{PODS}/{}{query}", name(old));
        requests.push(ApiRequest::json("DELETE", &path, Value::Null));
    }
    worker.send_together(requests).await;
}

/// Creates a pod that succeeds, fails or exceeds its deadline.
async fn run_ending_pod(worker: &mut WorkloadClient) {
    let name = format!("ending-{}", worker.random.below(ENDING_PODS));
    let millis = worker.random.below(1_500).to_string();
    let mut pod = pod(&name, GROUPS[0], &["toss", "700", &millis]);
    pod["spec"]["restartPolicy"] = "Never".into();
    if worker.random.chance(200) {
        pod["spec"]["activeDeadlineSeconds"] = 1.into();
    }
    worker.create(NAMESPACE, "pods", pod).await;
}

/// Gives the first node a new label, and a pod that needs it. An agent that starts anew must then
/// reject the earlier pods of this sort, unless their admission was reported.
async fn run_selective_pod(worker: &mut WorkloadClient) {
    let turn = worker.random.below(SELECTIVE_PODS).to_string();
    let labels = json!({TURN_LABEL: turn});
    worker.ask("PATCH", "/api/v1/nodes/n1", json!({"metadata": {"labels": labels}})).await;

    let mut pod = pod(&format!("selective-{turn}"), GROUPS[0], &["exit", "0", "1000"]);
    pod["spec"]["nodeName"] = "n1".into();
    pod["spec"]["nodeSelector"] = labels;
    pod["spec"]["restartPolicy"] = "Never".into();
    // Without a token, the node mounts the volumes although no member hears from it.
    pod["spec"]["automountServiceAccountToken"] = false.into();
    worker.create(NAMESPACE, "pods", pod).await;
}

/// Gives the ConfigMap and the Secret of a group a new value, or creates them.
async fn change_sources(worker: &mut WorkloadClient, group: &str) {
    for (resource, field) in [("configmaps", "data"), ("secrets", "stringData")] {
        let value = worker.random.bits().to_string();
        let source = json!({"metadata": {"name": group}, field: {resource: value}});
        let path = format!("/api/v1/namespaces/{NAMESPACE}/{resource}/{group}");
        if let Some((404, _)) = worker.ask("PATCH", &path, source.clone()).await {
            worker.create(NAMESPACE, resource, source).await;
        }
    }
}

/// Returns a pod that mounts the sources of `group`. They are optional, because a fault may have
/// prevented their creation.
fn pod(name: &str, group: &str, command: &[&str]) -> Value {
    let mounts =
        ["map", "secret"].map(|name| json!({"name": name, "mountPath": format!("/{name}")}));
    let container = json!({
        "name": "c", "image": "registry.example/web:1", "command": command, "volumeMounts": mounts,
    });
    json!({"metadata": {"name": name}, "spec": {
        "terminationGracePeriodSeconds": 1, "containers": [container],
        "volumes": [
            {"name": "map", "configMap": {"name": group, "optional": true}},
            {"name": "secret", "secret": {"secretName": group, "optional": true}},
        ],
    }})
}

/// Removes the workload's finalizer, so that all deletions can end. Returns whether none was left.
pub(super) async fn clean_up(worker: &mut WorkloadClient) -> bool {
    worker.remove_finalizer(NAMESPACE, "pods", FINALIZER).await
}
