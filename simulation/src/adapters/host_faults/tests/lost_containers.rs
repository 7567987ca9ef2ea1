//! A machine is installed again while some containers of a pod have ended and others still run.
use super::{TestCluster, simulate_reaching, sleep};
use crate::faults::{AGENTS, FaultTarget as _};
use crate::world::trace::Node;
use serde_json::{Value, json};

const N1: Node = Node(AGENTS + 1);
const MARKS: &[&str] = &["lost-container-run-restored"];

impl TestCluster {
    /// Creates the pod `task` on `n1`, and returns its status once `once` has succeeded.
    async fn run_task(&mut self, mut spec: Value) -> Value {
        spec["nodeName"] = "n1".into();
        self.send("POST", "pods", json!({"metadata": {"name": "task"}, "spec": spec})).await;
        sleep(5).await;
        let status = self.task_status();
        assert_eq!(status["phase"], "Running", "{status}");
        assert_eq!(status["containerStatuses"][0]["state"]["terminated"]["exitCode"], 0);
        status
    }

    fn task_status(&self) -> Value {
        self.get("pods", "default", "task")["status"].take()
    }

    async fn reinstall_machine(&self) {
        self.harness.down(N1, true);
        self.harness.reinstall(N1);
        self.harness.up(N1);
        sleep(30).await;
    }

    /// Returns the names of the containers that the runtime has.
    fn container_names(&self) -> Vec<String> {
        let containers = self.machine.views(None).into_iter().flat_map(|view| view.containers);
        let mut names: Vec<_> = containers.map(|container| container.name).collect();
        names.sort();
        names
    }
}

/// A container that succeeds after 100 ms.
fn succeeding(name: &str) -> Value {
    json!({"name": name, "image": "task", "command": ["fail-first", "0", "100"]})
}

#[test]
fn a_container_that_has_succeeded_does_not_run_again_and_its_pod_is_still_reported() {
    simulate_reaching(MARKS, |mut cluster| async move {
        let containers = [succeeding("once"), json!({"name": "server", "image": "task"})];
        let spec = json!({
            "restartPolicy": "OnFailure", "initContainers": [succeeding("init")],
            "containers": containers,
        });
        let before = cluster.run_task(spec).await;
        cluster.reinstall_machine().await;

        assert_eq!(cluster.container_names(), ["init", "server"]);
        let after = cluster.task_status();
        assert_eq!(after["containerStatuses"][0], before["containerStatuses"][0]);
        assert_eq!(after["initContainerStatuses"][0]["restartCount"], 1);
        let server = &after["containerStatuses"][1];
        assert_eq!(server["restartCount"], 1);
        assert_eq!(server["lastState"]["terminated"]["reason"], "ContainerStatusUnknown");
        assert_ne!(after["hostIP"], before["hostIP"], "the new machine has reported the pod");
    });
}

#[test]
fn a_pod_that_only_waited_for_its_sidecar_succeeds() {
    simulate_reaching(MARKS, |mut cluster| async move {
        let sidecar = json!({
            "name": "sidecar", "image": "task", "restartPolicy": "Always",
            "command": ["ignore-sigterm"],
        });
        let spec = json!({
            "restartPolicy": "Never", "terminationGracePeriodSeconds": 300,
            "initContainers": [succeeding("init"), sidecar], "containers": [succeeding("once")],
        });
        cluster.run_task(spec).await;
        cluster.reinstall_machine().await;

        assert_eq!(cluster.task_status()["phase"], "Succeeded");
        assert_eq!(cluster.container_names(), [""; 0]);
    });
}

#[test]
fn a_running_container_that_must_not_restart_fails_its_pod() {
    simulate_reaching(MARKS, |mut cluster| async move {
        let containers = [succeeding("once"), json!({"name": "work", "image": "task"})];
        cluster.run_task(json!({"restartPolicy": "Never", "containers": containers})).await;
        cluster.reinstall_machine().await;

        let status = cluster.task_status();
        assert_eq!(status["phase"], "Failed");
        assert_eq!(status["containerStatuses"][1]["state"]["terminated"]["exitCode"], 137);
        assert_eq!(cluster.container_names(), [""; 0]);
    });
}

#[test]
fn an_ephemeral_container_does_not_run_again() {
    simulate_reaching(MARKS, |mut cluster| async move {
        let containers = [succeeding("once"), json!({"name": "server", "image": "task"})];
        cluster.run_task(json!({"restartPolicy": "OnFailure", "containers": containers})).await;
        let debug = json!({"spec": {"ephemeralContainers": [succeeding("debug")]}});
        cluster.send("PATCH", "pods/task/ephemeralcontainers", debug).await;
        sleep(5).await;
        assert_eq!(cluster.container_names(), ["debug", "once", "server"]);
        cluster.reinstall_machine().await;

        assert_eq!(cluster.container_names(), ["server"]);
    });
}

#[test]
fn a_crashing_container_keeps_its_restart_count() {
    simulate_reaching(MARKS, |mut cluster| async move {
        let crashing = json!({"name": "loop", "image": "task", "command": ["exit", "1", "100"]});
        let containers = [succeeding("once"), crashing];
        cluster.run_task(json!({"restartPolicy": "OnFailure", "containers": containers})).await;
        sleep(300).await;
        let count = |status: Value| status["containerStatuses"][1]["restartCount"].as_u64();
        let before = count(cluster.task_status());
        cluster.reinstall_machine().await;

        assert!(count(cluster.task_status()) > before);
    });
}
