//! Clients that write and read passwords in Secrets, while they rotate and forget the keys.
use super::worker::{Workload, WorkloadClient};
use serde_json::{Value, json};

pub(super) const WORKLOAD: Workload = Workload {
    name: "secrets",
    description: "write, read and delete Secrets that a pod mounts; rotate and forget the keys",
    clients_max: 2,
    act: |worker| Box::pin(act(worker)),
};

pub(crate) const NAMESPACE: &str = "secrets";
/// Each password is this text and the Secret's label `serial`. Its length is a multiple of three,
/// so the base64 of a password starts with the base64 of this text.
pub(crate) const PASSWORD: &str = "correct-horse-battery";

async fn act(worker: &mut WorkloadClient) {
    let all = format!("/api/v1/namespaces/{NAMESPACE}/secrets");
    let name = format!("s{}", worker.random.below(4));
    let one = format!("{all}/{name}");
    let serial = worker.random.below(1_000_000).to_string();
    let password = format!("{PASSWORD}{serial}");
    let secret = json!({
        "apiVersion": "v1", "kind": "Secret", "stringData": {"password": password},
        "metadata": {"name": name, "labels": {"serial": serial}, "annotations": {"copy": password}},
    });

    match worker.random.below(13) {
        0..=2 => {
            if let Some((404, _)) = worker.ask("POST", &all, secret).await {
                worker.namespace(NAMESPACE).await;
            }
        }
        3 | 4 => _ = worker.ask("PATCH", &one, secret).await,
        5 => _ = worker.ask("GET", &one, Value::Null).await,
        6 => _ = worker.ask("GET", &all, Value::Null).await,
        // The pod's Secret stays, so that the pod can start after each reboot.
        7 if name != "s0" => {
            worker.ask("DELETE", &one, json!({"propagationPolicy": "Foreground"})).await;
        }
        7 => create_pod(worker, &one).await,
        12 => _ = worker.ask("GET", "/rutter/v1/status", Value::Null).await,
        8 | 9 => _ = worker.ask("POST", "/rutter/v1/secrets/rotate", Value::Null).await,
        _ => _ = worker.ask("POST", "/rutter/v1/secrets/forget", Value::Null).await,
    }
}

async fn create_pod(worker: &mut WorkloadClient, secret: &str) {
    if let Some((200, _)) = worker.ask("GET", secret, Value::Null).await {
        let spec = json!({
            "containers": [{"name": "c", "image": "registry.example/web:1", "command": ["run"]}],
            "volumes": [{"name": "v", "secret": {"secretName": "s0"}}],
        });
        let pod = json!({"metadata": {"name": "reader"}, "spec": spec});
        worker.ask("POST", &format!("/api/v1/namespaces/{NAMESPACE}/pods"), pod).await;
    }
}
