//! Clients that delete pods whose preStop hooks outlast their tokens. When the faults have ended,
//! [`observe`] looks into these pods for the invariant `pod_looked_after`.
use super::timers::answer;
use super::worker::{Workload, WorkloadClient};
use crate::evidence::PodCare;
use crate::faults::WRONG_CLOCKS;
use crate::harness::Harness;
use crate::world::clock::task_time;
use crate::world::polling::until;
use api::typed::core_v1::Pod;
use model::object::Object;
use serde_json::{Value, json};
use std::time::Duration;

pub(crate) const WORKLOAD: Workload = Workload {
    name: "slow-deletions",
    description: "delete pods whose grace period outlasts their tokens",
    clients_max: 1,
    act: |worker| Box::pin(act(worker)),
};

const NAMESPACE: &str = "slow";
const PODS: &str = "/api/v1/namespaces/slow/pods";
const CONFIG_MAPS: &str = "/api/v1/namespaces/slow/configmaps";
/// The shortest life that the API allows for a token.
const TOKEN_SECONDS: u64 = 600;
const GRACE_SECONDS: u64 = 1_800;
/// The time that a node has to follow a change. Before the first look, it must also find a member.
const LOOK_EVERY: Duration = Duration::from_secs(120);
/// The last look comes after a token's life, and after the minute by which a member extends it.
const LOOKS: u64 = 6;

/// Creates a pod, and deletes it once it may have started.
async fn act(worker: &mut WorkloadClient) {
    let name = format!("pod-{}", worker.random.below(6));
    worker.namespace(NAMESPACE).await;
    worker.ask("POST", PODS, pod(&name)).await;
    rt::sleep(Duration::from_millis(worker.random.between(1_000, 5_000))).await;
    worker.ask("DELETE", &format!("{PODS}/{name}"), Value::Null).await;
}

/// Returns a pod with a probe, and with a token and a ConfigMap in one volume.
fn pod(name: &str) -> Value {
    let container = json!({
        "name": "c", "image": "registry.example/web:1",
        "readinessProbe": {"tcpSocket": {"port": 80}},
        "lifecycle": {"preStop": {"sleep": {"seconds": GRACE_SECONDS}}},
        "volumeMounts": [{"name": "files", "mountPath": "/files"}],
    });
    let sources = json!([
        {"serviceAccountToken": {"path": "slow-token", "expirationSeconds": TOKEN_SECONDS}},
        {"configMap": {"name": "settings", "optional": true}},
    ]);
    json!({"metadata": {"name": name}, "spec": {
        "terminationGracePeriodSeconds": GRACE_SECONDS, "containers": [container],
        "volumes": [{"name": "files", "projected": {"sources": sources}}],
    }})
}

/// Changes the ConfigMap several times, and looks into each running pod after each change. Then it
/// shortens the grace periods, so that the cluster can converge.
pub(crate) async fn observe(harness: &Harness, worker: &mut WorkloadClient) -> Vec<PodCare> {
    // The faults may have ended all earlier pods, so one more is deleted after the first look.
    worker.prepare_convergence_with_retries().await;
    answer(worker, "POST", "/api/v1/namespaces", json!({"metadata": {"name": NAMESPACE}})).await;
    answer(worker, "POST", CONFIG_MAPS, json!({"metadata": {"name": "settings"}})).await;
    answer(worker, "POST", PODS, pod("last")).await;

    let mut found = Vec::new();
    for look in (0..LOOKS).map(|number| number.to_string()) {
        let change = json!({"data": {"look": look}});
        answer(worker, "PATCH", &format!("{CONFIG_MAPS}/settings"), change).await;
        for machine in harness.machines().values() {
            machine.lock().probed.clear();
        }
        // This wait always runs out. Meanwhile the operator restarts the processes that fail.
        let _ = until(LOOK_EVERY, || {
            harness.restart_failed();
            Err(String::new())
        })
        .await;

        let pods: Vec<_> =
            harness.newest_view().list(Pod::RESOURCE, Some(NAMESPACE)).cloned().collect();
        for pod in pods {
            found.extend(look_into(&pod, &look, worker).await);
        }
        answer(worker, "DELETE", PODS, Value::Null).await;
    }
    answer(worker, "DELETE", &format!("{PODS}?gracePeriodSeconds=1"), Value::Null).await;
    found
}

/// Returns what the pod's container finds, or `None` if it does not run or has only just started.
/// `look` is the current value in the ConfigMap.
async fn look_into(pod: &Object, look: &str, worker: &mut WorkloadClient) -> Option<PodCare> {
    let node = pod.facet.field("spec.nodeName")?;
    let uid = pod.uid.to_string();
    let machine = worker.harness.machines().remove(node)?;
    let run = machine.lives().into_iter().find(|run| run.uid == uid && run.to.is_none())?;
    let age = Duration::from_nanos(worker.harness.world.time() - run.from);
    if age < LOOK_EVERY / 2 {
        return None;
    }

    let volumes = worker.harness.volumes().remove(node)?;
    let mut addresses = machine.views(Some(&uid)).into_iter().flat_map(|sandbox| sandbox.ips);
    let was_probed = addresses.any(|address| machine.lock().probed.contains(&address));
    let has_current_files = volumes.file(&uid, "look").as_deref() == Some(look);
    let review = json!({"spec": {"token": volumes.file(&uid, "slow-token")}});
    let review =
        answer(worker, "POST", "/apis/authentication.k8s.io/v1/tokenreviews", review).await;
    // A clock that was behind has put the end of the grace period into the past. As in Kubernetes,
    // the pod's tokens then count as revoked.
    let is_revoked = worker.harness.scenario.has_fault(&WRONG_CLOCKS)
        && pod.facet.deleting().is_some_and(|end| end < rt::wall());
    Some(PodCare {
        time: task_time(),
        pod: run.pod,
        age,
        has_valid_token: is_revoked || review["status"]["authenticated"] == true,
        has_current_files,
        was_probed,
    })
}
