//! Tests PersistentVolumes from the API to the machine, while the disk is full, hangs or fails.
use super::{TestCluster, simulate, simulate_reaching, sleep};
use crate::adapters::volumes::VolumeFault;
use crate::faults::{AGENTS, FaultTarget as _};
use crate::harness::convergence;
use crate::world::trace::Node;
use serde_json::{Value, json};

const N1: Node = Node(AGENTS + 1);

fn mounts() -> Value {
    json!([{"name": "data", "mountPath": "/data"}])
}

impl TestCluster {
    async fn create_claim(&mut self, name: &str, mode: &str) {
        let spec = json!({"accessModes": [mode], "resources": {"requests": {"storage": "1Gi"}}});
        self.send(
            "POST",
            "persistentvolumeclaims",
            json!({"metadata": {"name": name}, "spec": spec}),
        )
        .await;
    }

    /// Creates a pod that bypasses the scheduler, and gives it time to start.
    async fn use_claim(&mut self, pod: &str, claim: &str, node: &str) {
        self.create_pod_with_claim(pod, claim, node, mounts()).await;
    }

    async fn create_pod_with_claim(&mut self, pod: &str, claim: &str, node: &str, mounts: Value) {
        let spec = json!({
            "nodeName": node,
            "containers": [{"name": "c", "image": "i", "volumeMounts": mounts}],
            "terminationGracePeriodSeconds": 1,
            "volumes": [{"name": "data", "persistentVolumeClaim": {"claimName": claim}}],
        });
        self.send("POST", "pods", json!({"metadata": {"name": pod}, "spec": spec})).await;
        sleep(3).await;
    }

    fn assert_event(&self, object: &str, reason: &str, message: &str) {
        let view = self.harness.view().expect("the cluster has a leader");
        let events = view.list("events", None).filter(|event| event.key.name.starts_with(object));
        let events: Vec<String> = events
            .map(|event| event.value())
            .map(|event| format!("{} {}", event["reason"], event["message"]))
            .collect();
        assert!(
            events.iter().any(|event| event.contains(reason) && event.contains(message)),
            "{message}: {events:#?}"
        );
    }
}

#[test]
fn data_survives_a_reboot_and_the_node_enforces_affinity_and_access_mode() {
    simulate(|mut cluster| async move {
        cluster.create_claim("c", "ReadWriteOncePod").await;
        for (pod, node) in [("first", "n1"), ("second", "n1"), ("elsewhere", "n2")] {
            cluster.use_claim(pod, "c", node).await;
        }
        cluster.assert_event(
            "second",
            "FailedMount",
            "uses the ReadWriteOncePod access mode and is",
        );
        cluster.assert_event("elsewhere", "FailedMount", "nodeAffinity excludes this node");
        cluster.harness.down(N1, true);
        cluster.harness.reboot(N1);
        cluster.harness.up(N1);
        sleep(10).await;
        assert_eq!(
            ["first", "second", "elsewhere"].map(|pod| cluster.is_running(pod)),
            [true, false, false]
        );
        cluster.send("DELETE", "pods/first", Value::Null).await;
        sleep(25).await;
        assert!(cluster.is_running("second"));
        let found: Vec<usize> =
            cluster.harness.volumes()["n1"].uses().iter().map(|used| used.found.len()).collect();
        assert_eq!(found, [0, 1, 2]);
    });
}

#[test]
fn a_volume_is_published_only_when_a_container_uses_it() {
    simulate(|mut cluster| async move {
        cluster.create_claim("c", "ReadWriteOnce").await;
        cluster.create_pod_with_claim("p", "c", "n1", json!([])).await;
        assert!(cluster.is_running("p") && cluster.harness.volumes()["n1"].uses().is_empty());

        let debugger = json!({"name": "debugger", "image": "i", "volumeMounts": mounts()});
        let path = "/api/v1/namespaces/default/pods/p/ephemeralcontainers";
        cluster
            .client
            .ask("PATCH", path, json!({"spec": {"ephemeralContainers": [debugger]}}))
            .await;
        sleep(3).await;
        assert_eq!(cluster.harness.volumes()["n1"].uses().len(), 1);
    });
}

#[test]
fn a_full_disk_and_a_hanging_mount_get_events_and_the_pods_start_afterwards() {
    simulate(|mut cluster| async move {
        for (name, fault, seconds) in [
            ("old", None, 0),
            ("full", Some(VolumeFault::Full), 20),
            ("hung", Some(VolumeFault::Hung), 70),
        ] {
            cluster.harness.break_volumes(N1, fault);
            cluster.create_claim(name, "ReadWriteOnce").await;
            cluster.use_claim(name, name, "n1").await;
            sleep(seconds).await;
            assert_eq!(cluster.is_running(name), fault.is_none());
        }
        cluster.assert_event("full", "FailedMount", "the disk is full: delete files");
        cluster.assert_event("old", "VolumeConditionAbnormal", "the disk is full: delete files");
        cluster.assert_event(
            "hung",
            "FailedMount",
            "has not answered for more than 30 s: check its disk",
        );
        cluster.assert_event("old", "VolumeConditionAbnormal", "has not answered");
        assert!(cluster.condition("Ready")["status"] == "True" && cluster.is_running("old"));
        cluster.harness.break_volumes(N1, None);
        sleep(5).await;
        assert!(cluster.is_running("full") && cluster.is_running("hung"));
    });
}

#[test]
fn a_failed_deletion_is_retried_unless_the_user_cancels_it_during_a_partition() {
    simulate_reaching(&["volume-reclaim-failed"], |mut cluster| async move {
        for name in ["kept", "deleted"] {
            cluster.create_claim(name, "ReadWriteOnce").await;
            cluster.use_claim(name, name, "n1").await;
            cluster.send("DELETE", &format!("pods/{name}"), Value::Null).await;
        }
        sleep(5).await;
        let claim = cluster.get("persistentvolumeclaims", "default", "kept");
        let kept = claim["spec"]["volumeName"].as_str().expect("the claim is bound");
        cluster.harness.break_volumes(N1, Some(VolumeFault::Broken));
        cluster.send("DELETE", "persistentvolumeclaims", Value::Null).await;
        sleep(5).await;
        cluster.assert_event(kept, "VolumeFailedDelete", "does not answer");
        assert!(
            convergence::check(&cluster.harness)
                .is_err_and(|found| found.contains("is not reclaimed"))
        );
        cluster.harness.change_links(
            &|one, other| one == N1 || other == N1,
            crate::adapters::network::Network::cut,
        );
        sleep(40).await;
        let retain = json!({"spec": {"persistentVolumeReclaimPolicy": "Retain"}});
        cluster.client.ask("PATCH", &format!("/api/v1/persistentvolumes/{kept}"), retain).await;
        cluster.harness.heal();
        sleep(40).await;
        assert_eq!(cluster.harness.volumes()["n1"].provisioned(), [kept]);
        assert_eq!(convergence::check(&cluster.harness), Ok(()));
    });
}

#[test]
fn a_driver_that_hangs_is_named_in_an_event() {
    simulate(|mut cluster| async move {
        cluster.harness.break_volumes(N1, Some(VolumeFault::Hung));
        let volume = json!({"name": "v", "flexVolume": {"driver": "example.com/simulated"}});
        let mount = json!({"name": "v", "mountPath": "/v"});
        let container = json!({"name": "a", "image": "web", "volumeMounts": [mount]});
        let spec = json!({"nodeName": "n1", "containers": [container], "volumes": [volume]});
        cluster.send("POST", "pods", json!({"metadata": {"name": "hung"}, "spec": spec})).await;
        sleep(45).await;
        cluster.assert_event("hung", "FailedMount", "check the driver example.com/simulated, or");
    });
}
