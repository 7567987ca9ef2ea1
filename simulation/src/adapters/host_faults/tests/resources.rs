//! Evictions, the collection of images, the machine's shutdown and wrong clocks.
use super::{TestCluster, simulate, sleep};
use crate::adapters::machine::resources::LAYER_BYTES;
use crate::faults::{AGENTS, FaultTarget as _};
use crate::scenario::size::NODE_DISK_BYTES;
use crate::world::trace::Node;
use api::kinds::conditions::is_true;
use serde_json::{Value, json};
use std::time::Duration;

const AGENT: Node = Node(AGENTS + 1);

impl TestCluster {
    /// Creates a pod on `n1` whose container has the image `name`, and the fields of `container`.
    async fn run(&mut self, name: &str, mut container: Value, mut spec: Value) {
        container["name"] = "c".into();
        container["image"] = name.into();
        spec["nodeName"] = "n1".into();
        spec["containers"] = json!([container]);
        let pod =
            json!({"apiVersion": "v1", "kind": "Pod", "metadata": {"name": name}, "spec": spec});
        self.send("POST", "pods", pod).await;
    }

    fn status(&self, pod: &str) -> Value {
        self.get("pods", "default", pod)["status"].take()
    }

    /// The names of the pods that have a running container on `n1`.
    fn running(&self) -> Vec<String> {
        let runs = |view: &node::runtime::SandboxView| {
            view.containers.iter().any(|one| one.started.is_some() && one.end.is_none())
        };
        let mut names: Vec<_> =
            self.machine.views(None).into_iter().filter(runs).map(|view| view.name).collect();
        names.sort();
        names
    }

    fn set_members_down(&self, down: bool) {
        for member in self.harness.members() {
            if down { self.harness.down(member, false) } else { self.harness.up(member) }
        }
    }
}

#[test]
fn only_the_hog_is_evicted_even_while_all_members_are_down() {
    simulate(|mut cluster| async move {
        cluster.run("small", json!({}), json!({})).await;
        cluster.run("disk", json!({"command": ["fill", "10000"]}), json!({})).await;
        cluster.run("memory", json!({"command": ["allocate", "10000"]}), json!({})).await;
        sleep(5).await;
        cluster.set_members_down(true);
        sleep(12).await;
        assert_eq!(cluster.running(), ["small"]);
        assert!(cluster.machine.free_disk_bytes() > NODE_DISK_BYTES / 2);

        cluster.set_members_down(false);
        sleep(10).await;
        for (pod, resource) in [("disk", "ephemeral-storage"), ("memory", "memory")] {
            let status = cluster.status(pod);
            assert_eq!(
                (&status["phase"], &status["reason"]),
                (&json!("Failed"), &json!("Evicted"))
            );
            let message = status["message"].as_str().unwrap_or_default();
            let start = format!("The node was low on resource: {resource}. Threshold quantity: ");
            assert!(
                message.starts_with(&start) && message.contains("Container c was"),
                "{message}"
            );
            assert!(status["containerStatuses"][0]["state"]["terminated"].is_object(), "{status}");
        }
        assert!(cluster.has_taint("disk-pressure") && cluster.has_taint("memory-pressure"));
        sleep(20).await;
        assert!(!cluster.has_taint("disk-pressure") && cluster.is_running("small"));
    });
}

#[test]
fn unused_images_are_removed_oldest_first_and_other_files_evict_no_pod() {
    simulate(|mut cluster| async move {
        for name in ["used", "old", "middle", "new"] {
            cluster.run(name, json!({}), json!({})).await;
            sleep(2).await;
        }
        for name in ["old", "middle", "new"] {
            cluster.send("DELETE", &format!("pods/{name}"), Value::Null).await;
        }
        cluster.machine.lock().images.insert("imported".into());
        sleep(130).await;
        let images = || Vec::from_iter(cluster.machine.images());

        let other = cluster.machine.free_disk_bytes() - 1_039 * LAYER_BYTES;
        cluster.machine.faults().lock().other_file_bytes = other;
        sleep(5).await;
        assert_eq!(images(), ["imported", "new", "used"]);
        assert!(!cluster.has_taint("disk-pressure"));

        cluster.machine.faults().lock().other_file_bytes = NODE_DISK_BYTES;
        sleep(20).await;
        assert_eq!(images(), ["imported", "used"]);
        assert!(cluster.has_taint("disk-pressure") && cluster.running() == ["used"]);
    });
}

#[test]
fn a_shutdown_marks_pods_as_not_ready_then_stops_them_and_critical_ones_last() {
    simulate(|mut cluster| async move {
        let hook = json!({"lifecycle": {"preStop": {"sleep": {"seconds": 5}}}});
        cluster.run("web", hook, json!({})).await;
        cluster
            .run("critical", json!({}), json!({"priorityClassName": "system-node-critical"}))
            .await;
        sleep(5).await;
        cluster.harness.shut_down(AGENT);
        sleep(1).await;
        let is_ready = |pod| is_true(&cluster.get("pods", "default", pod), "Ready");
        assert!(!is_ready("web"));
        assert_eq!(cluster.condition("Ready")["message"], "node is shutting down");

        cluster.run("late", json!({}), json!({})).await;
        rt::sleep(Duration::from_millis(4_500)).await;
        assert_eq!(cluster.running(), ["critical", "web"], "the hook is running");
        assert_eq!(cluster.status("late")["reason"], "NodeShutdown");
        assert!(cluster.status("critical")["reason"].is_null());

        sleep(50).await;
        assert!(cluster.running().is_empty());
        for status in ["web", "critical"].map(|pod| cluster.status(pod)) {
            let expected = (&json!("Failed"), &json!("Terminated"));
            assert_eq!((&status["phase"], &status["reason"]), expected);
        }
    });
}

#[test]
fn pods_that_stop_without_a_leader_run_again_after_the_reboot() {
    simulate(|mut cluster| async move {
        cluster.run("web", json!({}), json!({})).await;
        sleep(5).await;
        cluster.set_members_down(true);
        sleep(15).await;
        cluster.harness.shut_down(AGENT);
        sleep(35).await;
        assert!(cluster.running().is_empty());

        cluster.harness.reboot(AGENT);
        cluster.harness.up(AGENT);
        sleep(20).await;
        assert_eq!(cluster.running(), ["web"]);
    });
}

#[test]
fn a_job_that_stops_without_a_leader_has_failed_after_the_reboot() {
    simulate(|mut cluster| async move {
        cluster.run("job", json!({}), json!({"restartPolicy": "OnFailure"})).await;
        sleep(5).await;
        cluster.set_members_down(true);
        sleep(15).await;
        cluster.harness.shut_down(AGENT);
        sleep(35).await;

        cluster.set_members_down(false);
        cluster.harness.reboot(AGENT);
        cluster.harness.up(AGENT);
        sleep(30).await;
        let status = cluster.status("job");
        assert_eq!((&status["phase"], &status["reason"]), (&json!("Failed"), &json!("Terminated")));
        assert!(is_true(&cluster.get("pods", "default", "job"), "DisruptionTarget"));
    });
}

#[test]
fn back_offs_deadlines_and_probes_ignore_the_wall_clock() {
    simulate(|mut cluster| async move {
        const HOUR: i64 = 3_600_000;
        let to_1970 = -rt::wall().0.cast_signed();
        for (index, jump) in [to_1970, -2 * HOUR, 365 * 24 * HOUR].into_iter().enumerate() {
            let [crashing, limited, probed] =
                ["crashing", "limited", "probed"].map(|name| format!("{name}-{index}"));
            cluster.run(&crashing, json!({"command": ["exit", "1", "100"]}), json!({})).await;
            cluster.run(&limited, json!({}), json!({"activeDeadlineSeconds": 25})).await;
            let probe = json!({"tcpSocket": {"port": 80}, "initialDelaySeconds": 25});
            cluster.run(&probed, json!({"readinessProbe": probe}), json!({})).await;
            sleep(5).await;
            let state = |cluster: &TestCluster| {
                (
                    cluster.status(&crashing)["containerStatuses"][0]["restartCount"].as_u64(),
                    cluster.is_running(&limited),
                    is_true(&cluster.get("pods", "default", &probed), "Ready"),
                )
            };

            cluster.harness.jump(AGENT, jump);
            sleep(15).await;
            assert_eq!(state(&cluster), (Some(2), true, false), "{jump}");
            cluster.harness.jump(AGENT, -jump);
            sleep(40).await;
            assert_eq!(state(&cluster), (Some(3), false, true), "{jump}");
        }
    });
}
