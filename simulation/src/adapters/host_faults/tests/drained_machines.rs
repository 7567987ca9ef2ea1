//! A pod that arrives on a drained node keeps its machine.
use super::{TestCluster, simulate_in, sleep};
use crate::adapters::cloud::{CloudFault, POOL_LABEL};
use crate::world::polling::until;
use api::cloud::{DRAINED_ANNOTATION, GROUP_LABEL};
use serde_json::{Value, json};
use std::time::Duration;

/// No client runs. Naming this one gives the cluster a cloud.
const WITH_CLOUD: &str = "members 1\nnodes 2\nruntime pull 50ms call 5ms failing 0 crashing 0\n\
    sessions simulated\nclients 1 cloud\nfaults none";
const WAIT_MAX: Duration = Duration::from_secs(60);

impl TestCluster {
    fn set_throttled(&self, is_throttled: bool) {
        let cloud = self.harness.cloud.as_ref().expect("the scenario has a cloud");
        cloud.set_fault(CloudFault::Throttled, is_throttled);
    }

    fn has_machine(&self, node: &str) -> bool {
        let cloud = self.harness.cloud.as_ref().expect("the scenario has a cloud");
        cloud.machines().iter().any(|machine| machine.instance.node_name == node)
    }

    /// Waits until the pod runs, and returns its node.
    async fn await_start(&self, pod: &str) -> String {
        let runs = || {
            // This also lets a new machine join.
            self.harness.restart_failed();
            self.is_running(pod).then_some(()).ok_or_else(|| "it waits".to_owned())
        };
        until(WAIT_MAX, runs).await.expect("the pod runs");
        self.get("pods", "default", pod)["spec"]["nodeName"].as_str().expect("it is bound").into()
    }

    /// Waits until the drain of the added node is complete, or the node is gone.
    async fn await_drain(&self, node: &str) {
        let is_drained = || {
            let metadata = &self.get("nodes", "", node)["metadata"];
            let is_idle = metadata["labels"][GROUP_LABEL].is_string()
                && metadata["annotations"][DRAINED_ANNOTATION].is_null();
            if is_idle { Err("it is not drained".to_owned()) } else { Ok(()) }
        };
        until(WAIT_MAX, is_drained).await.expect("an idle node is drained");
    }
}

fn pod(name: &str, mut spec: Value) -> Value {
    spec["containers"] = json!([{"name": "c", "image": "web"}]);
    json!({"metadata": {"name": name}, "spec": spec})
}

/// The cloud refuses only most calls, so it takes several rounds to delay some deletions.
#[test]
fn a_deletion_that_has_waited_for_a_throttled_cloud_spares_a_pod_that_came_meanwhile() {
    simulate_in(WITH_CLOUD, &[], |mut cluster| async move {
        let mut delayed_deletions = 0;
        for _ in 0..5 {
            let on_added_node = json!({"nodeSelector": {POOL_LABEL.0: POOL_LABEL.1}});
            cluster.send("POST", "pods", pod("early", on_added_node)).await;
            let node = cluster.await_start("early").await;
            cluster.set_throttled(true);
            sleep(20).await;
            cluster.send("DELETE", "pods/early?gracePeriodSeconds=0", Value::Null).await;
            cluster.await_drain(&node).await;

            // By now the leader has planned the deletion.
            sleep(1).await;
            cluster.send("POST", "pods", pod("late", json!({"nodeName": node}))).await;
            let was_delayed = cluster.has_machine(&node);
            delayed_deletions += u32::from(was_delayed);
            cluster.set_throttled(false);
            sleep(15).await;
            assert_eq!(cluster.has_machine(&node), was_delayed, "{node}");

            cluster.send("DELETE", "pods/late?gracePeriodSeconds=0", Value::Null).await;
            sleep(30).await;
            assert!(!cluster.has_machine(&node), "{node}");
        }
        assert!(delayed_deletions > 0);
    });
}
