//! A client that moves a pod with a volume for one writer between the nodes. It often deletes the
//! pod by force, so that the next one exists while the old one still has the volume. The seed
//! chooses the volume's source: flex, NFS, or a CSI driver without an attacher.
use super::worker::{Workload, WorkloadClient};
use crate::adapters::volume_plugin::SOURCES;
use serde_json::{Value, json};
use std::time::Duration;

pub(super) const WORKLOAD: Workload = Workload {
    name: "attachments",
    description: "move a pod with a volume for one writer between nodes, often by force",
    clients_max: 1,
    act: |worker| Box::pin(act(worker)),
};

const PODS: &str = "/api/v1/namespaces/default/pods";
pub(super) const CLAIMS: &str = "/api/v1/namespaces/default/persistentvolumeclaims";
const VOLUMES: &str = "/api/v1/persistentvolumes";
const DRIVERS: &str = "/apis/storage.k8s.io/v1/csidrivers";
/// The name of the pod, the claim, the volume and its driver.
pub(super) const NAME: &str = "mover";
/// The longest time that a pod gets to mount the volume.
const PAUSE_MILLIS_MAX: u64 = 2_500;

async fn act(worker: &mut WorkloadClient) {
    match worker.ask("GET", &format!("{CLAIMS}/{NAME}"), Value::Null).await {
        Some((200, _)) => move_pod(worker).await,
        Some((404, _)) => create_claim(worker).await,
        _ => {}
    }
}

/// Creates the claim only when the volume is known to exist.
pub(super) async fn create_claim(worker: &mut WorkloadClient) {
    let kind = *worker.random.pick(&SOURCES);
    let source = match kind {
        "nfs" => json!({"server": NAME, "path": "/"}),
        "csi" => {
            let driver = json!({"metadata": {"name": NAME}, "spec": {"attachRequired": false}});
            let Some((201 | 409, _)) = worker.ask("POST", DRIVERS, driver).await else { return };
            json!({"driver": NAME, "volumeHandle": NAME})
        }
        _ => json!({"driver": NAME}),
    };

    let modes = ["ReadWriteOnce"];
    let size = json!({"storage": "1Gi"});
    let spec = json!({
        "accessModes": modes, "capacity": size, "storageClassName": NAME, kind: source,
    });
    let volume = json!({"metadata": {"name": NAME}, "spec": spec});
    if let Some((201 | 409, _)) = worker.ask("POST", VOLUMES, volume).await {
        let spec = json!({
            "accessModes": modes, "resources": {"requests": size}, "storageClassName": NAME,
        });
        worker.ask("POST", CLAIMS, json!({"metadata": {"name": NAME}, "spec": spec})).await;
    }
}

async fn move_pod(worker: &mut WorkloadClient) {
    let grace = *worker.random.pick(&[0, 0, 1]);
    worker.ask("DELETE", &format!("{PODS}/{NAME}?gracePeriodSeconds={grace}"), Value::Null).await;

    let node = format!("n{}", worker.random.between(1, worker.nodes));
    let spec = json!({
        "nodeSelector": {"kubernetes.io/hostname": node},
        "terminationGracePeriodSeconds": 1,
        "containers": [{
            "name": "c", "image": "registry.example/db:1", "command": ["run"],
            "volumeMounts": [{"name": "data", "mountPath": "/data"}],
        }],
        "volumes": [{"name": "data", "persistentVolumeClaim": {"claimName": NAME}}],
    });
    worker.ask("POST", PODS, json!({"metadata": {"name": NAME}, "spec": spec})).await;
    rt::sleep(Duration::from_millis(worker.random.below(PAUSE_MILLIS_MAX))).await;
}
