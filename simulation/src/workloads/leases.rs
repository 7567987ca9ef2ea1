//! Clients that elect a leader with a Lease, as client-go does. The holder renews it, and the
//! others sometimes take it over.
use super::worker::{LEASE, Workload, WorkloadClient};
use serde_json::{Value, json};

pub(super) const WORKLOAD: Workload = Workload {
    name: "leases",
    description: "elect a leader by a Lease, renew it, and take it over when it was not renewed",
    clients_max: 4,
    act: |worker| Box::pin(act(worker)),
};

async fn act(worker: &mut WorkloadClient) {
    let (_, namespace, name) = LEASE;
    let all = format!("/apis/coordination.k8s.io/v1/namespaces/{namespace}/leases");
    let one = format!("{all}/{name}");
    let me = format!("client-{}", worker.number);
    match worker.ask("GET", &one, Value::Null).await {
        Some((404, _)) => {
            worker.namespace(namespace).await;
            let spec =
                json!({"holderIdentity": me, "leaseDurationSeconds": 2, "leaseTransitions": 0});
            let meta = json!({"name": name});
            let body = json!({
                "apiVersion": "coordination.k8s.io/v1", "kind": "Lease", "metadata": meta,
                "spec": spec,
            });
            worker.ask("POST", &all, body).await;
        }
        Some((200, mut lease)) => {
            let mine = lease["spec"]["holderIdentity"] == me.as_str();
            // A random draw replaces the expiry check, so that takeovers often conflict.
            if !mine && !worker.random.chance(200) {
                return;
            }
            if !mine {
                let transitions = lease["spec"]["leaseTransitions"].as_u64().unwrap_or(0);
                lease["spec"]["leaseTransitions"] = (transitions + 1).into();
                lease["spec"]["holderIdentity"] = me.into();
            }
            // Any change serves as a renewal. Only the condition on the `resourceVersion` matters.
            lease["spec"]["leaseDurationSeconds"] = worker.random.between(2, 9).into();
            worker.ask("PUT", &one, lease).await;
        }
        _ => {}
    }
}
