//! A client whose simultaneous requests compete for a port, a name or a dependent.
use super::steps::server_spec;
use super::worker::{Workload, WorkloadClient, name};
use crate::harness::api_client::ApiRequest;
use serde_json::{Value, json};

pub(super) const WORKLOAD: Workload = Workload {
    name: "contests",
    description: "compete for node ports; evict, delete and recreate a pod at once; delete the \
        owners of a shared dependent",
    clients_max: 1,
    act: |worker| Box::pin(act(worker)),
};

const NAMESPACE: &str = "contests";
const CORE: &str = "/api/v1/namespaces/contests";
const NODE_PORTS: [u16; 2] = [30_001, 30_002];

async fn act(worker: &mut WorkloadClient) {
    worker.namespace(NAMESPACE).await;
    match worker.random.below(5) {
        0..=1 => compete_for_ports(worker).await,
        2..=3 => compete_for_pod(worker).await,
        _ => delete_owners(worker).await,
    }
}

/// Creates, changes or deletes each of three Services, which have only two ports to choose from.
async fn compete_for_ports(worker: &mut WorkloadClient) {
    let services = format!("{CORE}/services");
    let mut requests = Vec::new();
    for name in ["first", "second", "third"] {
        let port = json!({"port": 80, "nodePort": worker.random.pick(&NODE_PORTS)});
        let service = json!({"metadata": {"name": name}, "spec": {
            "type": "NodePort", "selector": {"app": NAMESPACE}, "ports": [port],
        }});
        let path = format!("{services}/{name}");
        requests.push(match worker.random.below(3) {
            0 => ApiRequest::json("POST", &services, service),
            1 => ApiRequest::json("PATCH", &path, service),
            _ => ApiRequest::json("DELETE", &path, Value::Null),
        });
    }
    worker.send_together(requests).await;
}

/// Evicts a pod, deletes it by force, and creates another with its name.
async fn compete_for_pod(worker: &mut WorkloadClient) {
    let path = format!("{CORE}/pods/pod");
    let metadata = json!({"name": "pod", "namespace": NAMESPACE, "labels": {"app": NAMESPACE}});
    let eviction = json!({"apiVersion": "policy/v1", "kind": "Eviction", "metadata": metadata});
    let Some((_, old)) = worker.ask("GET", &path, Value::Null).await else { return };
    let requests = vec![
        ApiRequest::json("POST", &format!("{path}/eviction"), eviction),
        ApiRequest::json("DELETE", &format!("{path}?gracePeriodSeconds=0"), Value::Null),
    ];
    worker.send_together(requests).await;
    worker.create(NAMESPACE, "pods", json!({"metadata": metadata, "spec": server_spec()})).await;

    // This late request is meant for the old pod, and must spare the new one.
    if let Some(uid) = old["metadata"]["uid"].as_str() {
        worker.ask("DELETE", &path, json!({"preconditions": {"uid": uid}})).await;
    }
}

/// Creates a ConfigMap with two owners, and deletes one or both of them.
async fn delete_owners(worker: &mut WorkloadClient) {
    let prefix = format!("map-{:x}", worker.random.bits());
    let mut references = Vec::new();
    let mut requests = Vec::new();
    for number in 0..2 {
        let owner = json!({"metadata": {"name": format!("{prefix}-{number}")}});
        let Some(owner) = worker.create(NAMESPACE, "configmaps", owner).await else { return };
        references.push(json!({
            "apiVersion": "v1", "kind": "ConfigMap", "blockOwnerDeletion": true,
            "name": name(&owner), "uid": owner["metadata"]["uid"],
        }));
        let policy = *worker.random.pick(&["Background", "Foreground", "Orphan"]);
        let path = format!("{CORE}/configmaps/{}", name(&owner));
        requests.push(ApiRequest::json("DELETE", &path, json!({"propagationPolicy": policy})));
    }
    let dependent = json!({"metadata": {"name": prefix, "ownerReferences": references}});
    worker.create(NAMESPACE, "configmaps", dependent).await;

    requests.truncate(*worker.random.pick(&[1, 2]));
    worker.send_together(requests).await;
}
