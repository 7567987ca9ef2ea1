//! A pod that a recovery brings back waits for the lost pod that has its name or its claim.
use super::{TestCluster, simulate, sleep};
use crate::faults::{AGENTS, Disaster, FaultTarget as _};
use crate::harness::convergence;
use crate::world::polling::until;
use crate::world::trace::Node;
use serde_json::{Value, json};
use std::time::Duration;

const N1: Node = Node(AGENTS + 1);
const GRACE_SECONDS: u64 = 20;

impl TestCluster {
    /// Starts a pod that has the claim `data`, and that ignores its stop signal.
    async fn start_writer(&mut self, name: &str) {
        let spec = json!({
            "nodeSelector": {"kubernetes.io/hostname": "n1"},
            "terminationGracePeriodSeconds": GRACE_SECONDS,
            "containers": [{
                "name": "c", "image": "db", "command": ["ignore-sigterm"],
                "volumeMounts": [{"name": "data", "mountPath": "/data"}],
            }],
            "volumes": [{"name": "data", "persistentVolumeClaim": {"claimName": "data"}}],
        });
        self.send("POST", "pods", json!({"metadata": {"name": name}, "spec": spec})).await;
        sleep(3).await;
        assert!(self.is_running(name));
    }

    /// Makes a backup with the pod `db`, and then replaces that pod by one with the name
    /// `successor`.
    async fn replace_after_backup(&mut self, successor: &str) {
        let resources = json!({"requests": {"storage": "1Mi"}});
        let spec = json!({"accessModes": ["ReadWriteOnce"], "resources": resources});
        let claim = json!({"metadata": {"name": "data"}, "spec": spec});
        self.send("POST", "persistentvolumeclaims", claim).await;
        self.start_writer("db").await;
        self.harness.back_up(0);
        self.send("DELETE", "pods/db?gracePeriodSeconds=1", Value::Null).await;
        sleep(5).await;
        self.start_writer(successor).await;
    }

    /// Replaces the pod `db` by one with this command. Then restarts the agent with a state file
    /// that has the first pod, and lets the members answer only 40 seconds later.
    async fn restart_with_outdated_file(&mut self, command: &[&str]) {
        let pod = |command: &[&str]| {
            let container = json!({"name": "c", "image": "db", "command": command});
            let spec = json!({"nodeName": "n1", "containers": [container]});
            json!({"metadata": {"name": "db"}, "spec": spec})
        };
        let harness = self.harness.clone();
        let file = harness.state_file(N1).expect("n1 is a node");
        self.send("POST", "pods", pod(&["ignore-sigterm"])).await;
        sleep(10).await;
        let outdated = file.lock().content.clone();

        // Only a pod that still has its sandbox is restored. So its removal fails until the pause
        // before the next attempt is long enough for the successor's start.
        harness.break_network_plugin(N1, true);
        self.send("DELETE", "pods/db?gracePeriodSeconds=0", Value::Null).await;
        sleep(20).await;
        harness.break_network_plugin(N1, false);
        self.send("POST", "pods", pod(command)).await;
        sleep(1).await;

        harness.down(N1, false);
        harness.members().into_iter().for_each(|member| harness.down(member, false));
        file.lock().content = outdated;
        harness.up(N1);
        sleep(40).await;
        harness.members().into_iter().for_each(|member| harness.up(member));
        sleep(60).await;
    }

    /// Checks for ten seconds, in which the other members join the recovered one.
    async fn check_convergence(&self) -> Result<(), String> {
        let check = || {
            self.harness.restart_failed();
            convergence::check(&self.harness)
        };
        until(Duration::from_secs(10), check).await
    }

    /// Recovers the backup and checks the order. Returns how long the lost pod has run on.
    async fn recover_in_order(&self) -> Duration {
        let recovered_at = self.harness.world.time();
        self.harness.recover(Disaster::OldBackup(0));
        sleep(GRACE_SECONDS + 30).await;

        let runs = self.machine.lives();
        let [first, lost, returned] = &runs[..] else { panic!("{runs:?}") };
        let end = lost.to.expect("the lost pod has stopped");
        assert!(returned.uid == first.uid && end <= returned.from, "{runs:?}");
        Duration::from_nanos(end - recovered_at)
    }
}

#[test]
fn a_lost_pod_with_the_same_name_gets_its_grace_period_and_stops_first() {
    simulate(|mut cluster| async move {
        cluster.replace_after_backup("db").await;
        assert!(cluster.recover_in_order().await.as_secs() >= GRACE_SECONDS);
    });
}

#[test]
fn a_lost_pod_with_the_same_claim_gets_its_grace_period_and_stops_first() {
    simulate(|mut cluster| async move {
        cluster.replace_after_backup("other").await;
        assert!(cluster.recover_in_order().await.as_secs() >= GRACE_SECONDS);
    });
}

#[test]
fn a_lost_pod_that_a_restarted_agent_does_not_know_stops_first() {
    simulate(|mut cluster| async move {
        cluster.replace_after_backup("other").await;
        cluster.harness.down(N1, false);
        cluster.harness.state_file(N1).expect("n1 is a node").lock().content = None;
        cluster.harness.up(N1);
        cluster.recover_in_order().await;
    });
}

/// The newer pod has a sandbox already, so only its container's restart can be held back.
#[test]
fn a_pod_that_an_outdated_state_file_has_started_again_stops_before_its_successor_restarts() {
    simulate(|mut cluster| async move {
        cluster.restart_with_outdated_file(&["exit", "1", "3000"]).await;

        let runs = cluster.machine.lives();
        let [first, _, returned, restarted, ..] = &runs[..] else { panic!("{runs:?}") };
        assert!(returned.uid == first.uid && restarted.uid != first.uid, "{runs:?}");
        assert!(returned.to.is_some_and(|end| end <= restarted.from), "{runs:?}");
    });
}

#[test]
fn an_outdated_state_file_neither_starts_a_pod_beside_its_successor_nor_stops_the_successor() {
    simulate(|mut cluster| async move {
        cluster.restart_with_outdated_file(&["ignore-sigterm"]).await;

        let runs = cluster.machine.lives();
        let [_, successor] = &runs[..] else { panic!("{runs:?}") };
        assert_eq!(successor.to, None);
    });
}

#[test]
fn a_pod_whose_deletion_was_lost_has_converged_only_when_its_container_has_restarted() {
    simulate(|mut cluster| async move {
        let container = json!({"name": "c", "image": "db", "command": ["ignore-sigterm"]});
        let spec = json!({"nodeName": "n1", "containers": [container]});
        cluster.send("POST", "pods", json!({"metadata": {"name": "db"}, "spec": spec})).await;
        sleep(3).await;
        cluster.harness.back_up(0);
        cluster.send("DELETE", "pods/db?gracePeriodSeconds=60", Value::Null).await;
        sleep(1).await;
        cluster.harness.recover(Disaster::OldBackup(0));

        sleep(30).await;
        let reason = cluster.check_convergence().await.expect_err("a restart will follow");
        assert!(reason.contains("still stopping"), "{reason}");
        sleep(60).await;
        assert_eq!(cluster.check_convergence().await, Ok(()));
        assert_eq!(cluster.machine.lives().len(), 2);
    });
}
