//! Clients that race to create and delete pods and ConfigMaps under a ResourceQuota, and change the
//! quota. Their namespace is never deleted.
use super::worker::{Workload, WorkloadClient, items, name};
use serde_json::{Value, json};

pub(super) const WORKLOAD: Workload = Workload {
    name: "quotas",
    description: "create and delete pods and ConfigMaps under a tight ResourceQuota, and change \
        the quota",
    clients_max: 3,
    act: |worker| Box::pin(act(worker)),
};

const NAMESPACE_PATH: &str = "/api/v1/namespaces/quotas";
const SETS: &str = "/apis/apps/v1/namespaces/quotas/deployments";

async fn act(worker: &mut WorkloadClient) {
    match worker.random.below(20) {
        0..=6 => {
            let name = format!("p{}", worker.random.below(6));
            let body = pod(worker, &name);
            if matches!(
                worker.ask("POST", &format!("{NAMESPACE_PATH}/pods"), body).await,
                Some((404, _))
            ) {
                set_up(worker).await;
            }
        }
        7..=9 => delete_one(worker, "pods").await,
        10..=13 => {
            let body = json!({"apiVersion": "v1", "kind": "ConfigMap",
                "metadata": {"name": format!("m{}", worker.random.below(6))}, "data": {"k": "v"}});
            worker.ask("POST", &format!("{NAMESPACE_PATH}/configmaps"), body).await;
        }
        14..=15 => delete_one(worker, "configmaps").await,
        16 => {
            let hard = json!({"pods": worker.random.between(2, 5).to_string(),
                "configmaps": worker.random.between(2, 5).to_string()});
            let path = format!("{NAMESPACE_PATH}/resourcequotas/limit");
            if matches!(
                worker.ask("PATCH", &path, json!({"spec": {"hard": hard}})).await,
                Some((404, _))
            ) {
                set_up(worker).await;
            }
        }
        17..=18 => {
            let replicas = worker.random.below(4);
            let path = format!("{SETS}/web");
            worker.ask("PATCH", &path, json!({"spec": {"replicas": replicas}})).await;
        }
        _ => {
            _ = worker
                .ask("GET", &format!("{NAMESPACE_PATH}/resourcequotas/limit"), Value::Null)
                .await
        }
    }
}

/// Creates the namespace, its quota, and a Deployment that competes for the quota.
async fn set_up(worker: &mut WorkloadClient) {
    worker.namespace("quotas").await;
    let cpu = format!("{}m", worker.pod_millicores * 4);
    let hard =
        json!({"pods": "4", "configmaps": "4", "requests.cpu": cpu, "count/replicasets.apps": "2"});
    let body = json!({
        "apiVersion": "v1", "kind": "ResourceQuota",
        "metadata": {"name": "limit"},
        "spec": {"hard": hard},
    });
    worker.ask("POST", &format!("{NAMESPACE_PATH}/resourcequotas"), body).await;
    let mut template = pod(worker, "");
    template["metadata"] = json!({"labels": {"app": "web"}});
    let spec = json!({"replicas": 1, "selector": {"matchLabels": {"app": "web"}},
        "template": {"metadata": template["metadata"], "spec": template["spec"]}});
    let body = json!({
        "apiVersion": "apps/v1", "kind": "Deployment",
        "metadata": {"name": "web"},
        "spec": spec,
    });
    worker.ask("POST", SETS, body).await;
}

fn pod(worker: &mut WorkloadClient, name: &str) -> Value {
    let container = json!({"name": "c", "image": "registry.example/web:1", "command": ["run"],
        "resources": {"requests": {"cpu": format!("{}m", worker.pod_millicores)}}});
    json!({
        "apiVersion": "v1", "kind": "Pod",
        "metadata": {"name": name},
        "spec": {
            "terminationGracePeriodSeconds": worker.random.below(5),
            "containers": [container],
        },
    })
}

async fn delete_one(worker: &mut WorkloadClient, plural: &str) {
    let all = format!("{NAMESPACE_PATH}/{plural}");
    let Some((200, list)) = worker.ask("GET", &all, Value::Null).await else { return };
    let names: Vec<&str> = items(&list).map(name).collect();
    if !names.is_empty() {
        let one = format!("{all}/{}", worker.random.pick(&names));
        worker.ask("DELETE", &one, Value::Null).await;
    }
}

/// Raises the quota and deletes pods without an owner in the recovery phase. Returns true when this
/// is complete.
pub(super) async fn clean_up(worker: &mut WorkloadClient) -> bool {
    let hard = json!({
        "pods": "100", "configmaps": "100", "requests.cpu": "100", "count/replicasets.apps": "100",
    });
    let quota = worker
        .ask(
            "PATCH",
            &format!("{NAMESPACE_PATH}/resourcequotas/limit"),
            json!({"spec": {"hard": hard}}),
        )
        .await;
    if !matches!(quota, Some((200 | 404, _))) {
        return false;
    }
    // The quota may have rejected this ConfigMap. Wait until its controller has retried.
    let response = worker
        .ask("GET", &format!("{NAMESPACE_PATH}/configmaps/kube-root-ca.crt"), Value::Null)
        .await;
    if !matches!((quota, response), (Some((404, _)), Some(_)) | (_, Some((200, _)))) {
        return false;
    }
    delete_bare_pods(worker, NAMESPACE_PATH).await
}

/// Deletes the pods without an owner in the namespace at `path`. Returns true if there were none.
pub(super) async fn delete_bare_pods(worker: &mut WorkloadClient, path: &str) -> bool {
    let Some((200, list)) = worker.ask("GET", &format!("{path}/pods"), Value::Null).await else {
        return false;
    };
    let bare = items(&list).filter(|pod| pod["metadata"]["ownerReferences"].is_null());
    let bare: Vec<String> = bare.map(name).map(str::to_owned).collect();
    let none = bare.is_empty();
    for name in bare {
        worker.ask("DELETE", &format!("{path}/pods/{name}"), Value::Null).await;
    }
    none
}
