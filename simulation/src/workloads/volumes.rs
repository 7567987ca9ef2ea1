//! A client that uses provisioned volumes through a StatefulSet, and a static volume through an
//! ephemeral claim. The pods request no CPU, because they must always fit on the node that has
//! their data.
use super::worker::{Workload, WorkloadClient, items, name};
use serde_json::{Value, json};
use std::time::Duration;

pub(super) const WORKLOAD: Workload = Workload {
    name: "volumes",
    description: "scale a StatefulSet with claims, delete its pods, expand and delete claims, \
        recycle a static volume",
    clients_max: 1,
    act: |worker| Box::pin(act(worker)),
};

const SETS: &str = "/apis/apps/v1/namespaces/default/statefulsets";
const PODS: &str = "/api/v1/namespaces/default/pods";
const CLAIMS: &str = "/api/v1/namespaces/default/persistentvolumeclaims";
const VOLUMES: &str = "/api/v1/persistentvolumes";
const REPLICAS_MAX: u64 = 2;
/// Gives a new pod the time to reach its volume, and keeps the workload light.
const PAUSE: Duration = Duration::from_millis(700);

async fn act(worker: &mut WorkloadClient) {
    let ordinal = worker.random.below(REPLICAS_MAX);
    let pod = format!("{PODS}/store-{ordinal}");
    let claim = format!("{CLAIMS}/data-store-{ordinal}");
    let response = match worker.random.below(10) {
        0 => {
            worker
                .ask("PATCH", &format!("{SETS}/store"), json!({"spec": {"replicas": ordinal + 1}}))
                .await
        }
        1 => {
            let requests = json!({"storage": format!("{}Gi", worker.random.between(2, 9))});
            worker
                .ask("PATCH", &claim, json!({"spec": {"resources": {"requests": requests}}}))
                .await
        }
        2..=3 => {
            worker.ask("DELETE", &claim, Value::Null).await;
            worker.ask("DELETE", &pod, Value::Null).await
        }
        4..=6 => worker.ask("DELETE", &pod, Value::Null).await,
        _ => toggle_scratch_pod(worker).await,
    };
    if matches!(response, Some((404, _))) {
        create_set(worker).await;
    }
    rt::sleep(PAUSE).await;
}

/// A recovery can bring back a claim whose volume was recycled since. Its pod never starts.
pub(crate) async fn clean_up(worker: &mut WorkloadClient) -> bool {
    let response = worker.ask("DELETE", &format!("{PODS}/scratch"), Value::Null).await;
    matches!(response, Some((200 | 404, _)))
}

fn pod_spec() -> Value {
    json!({
        "terminationGracePeriodSeconds": 1,
        "containers": [{
            "name": "c", "image": "registry.example/db:1",
            "command": ["run"],
            "volumeMounts": [{"name": "data", "mountPath": "/data"}],
        }],
    })
}

fn claim_spec(class: &str, mode: &str) -> Value {
    json!({
        "storageClassName": class,
        "accessModes": [mode],
        "resources": {"requests": {"storage": "1Gi"}},
    })
}

async fn create_set(worker: &mut WorkloadClient) {
    let labels = json!({"app": "store"});
    let mode = *worker.random.pick(&["ReadWriteOnce", "ReadWriteOncePod"]);
    let spec = json!({
        "replicas": REPLICAS_MAX, "podManagementPolicy": "Parallel",
        "selector": {"matchLabels": labels},
        "persistentVolumeClaimRetentionPolicy": {
            "whenScaled": *worker.random.pick(&["Retain", "Delete"])
        },
        "template": {"metadata": {"labels": labels}, "spec": pod_spec()},
        "volumeClaimTemplates": [{
            "metadata": {"name": "data"},
            "spec": claim_spec("local-path", mode),
        }],
    });
    worker.ask("POST", SETS, json!({"metadata": {"name": "store"}, "spec": spec})).await;
}

/// Creates or deletes the only pod of the static volume. The pod is created only when the volume is
/// known to exist.
async fn toggle_scratch_pod(worker: &mut WorkloadClient) -> Option<(u16, Value)> {
    if worker.ask("GET", &format!("{VOLUMES}/scratch"), Value::Null).await?.0 != 200 {
        let (_, nodes) = worker.ask("GET", "/api/v1/nodes", Value::Null).await?;
        let node = json!({
            "key": "metadata.name", "operator": "In",
            "values": [name(items(&nodes).next()?)],
        });
        let spec = json!({
            "storageClassName": "scratch",
            "accessModes": ["ReadWriteOnce"],
            "capacity": {"storage": "1Gi"},
            "persistentVolumeReclaimPolicy": "Recycle",
            "local": {"path": "/mnt/scratch"},
            "nodeAffinity": {"required": {"nodeSelectorTerms": [{"matchFields": [node]}]}},
        });
        return worker
            .ask("POST", VOLUMES, json!({"metadata": {"name": "scratch"}, "spec": spec}))
            .await;
    }
    let mut spec = pod_spec();
    let template = json!({"spec": claim_spec("scratch", "ReadWriteOnce")});
    spec["volumes"] = json!([{"name": "data", "ephemeral": {"volumeClaimTemplate": template}}]);
    match worker.ask("POST", PODS, json!({"metadata": {"name": "scratch"}, "spec": spec})).await? {
        (409, _) => worker.ask("DELETE", &format!("{PODS}/scratch"), Value::Null).await,
        response => Some(response),
    }
}
