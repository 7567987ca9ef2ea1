//! An operator who follows Kubernetes' procedure for a dead node: once a machine is off, its pods
//! are deleted by force, and so is its Node. The pods are one of a StatefulSet, and one of a
//! Deployment with a volume for one writer. Both prefer `n1`.
//!
//! The procedure is wrong if the machine reaches a leader before the deletions are stored, so a
//! scenario must keep it away for long enough.
use super::attachments;
use super::worker::{Workload, WorkloadClient, items, name};
use serde_json::{Value, json};

pub(super) const WORKLOAD: Workload = Workload {
    name: "fencing",
    description: "delete the pods and the Node of a machine that is off, by force",
    clients_max: 1,
    act: |worker| Box::pin(act(worker)),
};

const APPS: &str = "/apis/apps/v1/namespaces/default";
const PODS: &str = "/api/v1/namespaces/default/pods";

async fn act(worker: &mut WorkloadClient) {
    if let Some((404, _)) =
        worker.ask("GET", &format!("{APPS}/deployments/writer"), Value::Null).await
    {
        create(worker).await;
    }
    for (node, machine) in worker.harness.machines() {
        if machine.is_off() {
            fence(worker, &node).await;
        }
    }
}

/// Creates the Deployment last, so that a later action repeats a step that has failed.
async fn create(worker: &mut WorkloadClient) -> Option<()> {
    let claim = format!("{}/{}", attachments::CLAIMS, attachments::NAME);
    if worker.ask("GET", &claim, Value::Null).await?.0 != 200 {
        attachments::create_claim(worker).await;
        return None;
    }
    let set = controller("db", json!({}));
    worker.ask("POST", &format!("{APPS}/statefulsets"), set).await?;

    let volume = json!({"name": "data", "persistentVolumeClaim": {"claimName": attachments::NAME}});
    let mut writer = controller("writer", json!({"volumes": [volume]}));
    writer["spec"]["template"]["spec"]["containers"][0]["volumeMounts"] =
        json!([{"name": "data", "mountPath": "/data"}]);
    worker.ask("POST", &format!("{APPS}/deployments"), writer).await.map(drop)
}

/// Builds a StatefulSet or a Deployment with one pod.
fn controller(name: &str, mut pod_spec: Value) -> Value {
    let on_n1 = json!({"key": "kubernetes.io/hostname", "operator": "In", "values": ["n1"]});
    let preferred = json!([{"weight": 100, "preference": {"matchExpressions": [on_n1]}}]);
    pod_spec["affinity"] =
        json!({"nodeAffinity": {"preferredDuringSchedulingIgnoredDuringExecution": preferred}});
    pod_spec["containers"] =
        json!([{"name": "c", "image": "registry.example/db:1", "command": ["run"]}]);

    let labels = json!({"app": name});
    let template = json!({"metadata": {"labels": labels}, "spec": pod_spec});
    let spec = json!({"selector": {"matchLabels": labels}, "template": template});
    json!({"metadata": {"name": name}, "spec": spec})
}

/// The Node goes first, so that no replacement is bound to it.
async fn fence(worker: &mut WorkloadClient, node: &str) -> Option<()> {
    worker.ask("DELETE", &format!("/api/v1/nodes/{node}"), Value::Null).await?;
    let on_node = format!("{PODS}?fieldSelector=spec.nodeName%3D{node}");
    let (_, pods) = worker.ask("GET", &on_node, Value::Null).await?;
    for pod in items(&pods) {
        // The replacement of a StatefulSet's pod has the same name, and does run.
        let options = json!({
            "kind": "DeleteOptions", "gracePeriodSeconds": 0,
            "preconditions": {"uid": pod["metadata"]["uid"]},
        });
        worker.ask("DELETE", &format!("{PODS}/{}", name(pod)), options).await?;
    }
    Some(())
}
