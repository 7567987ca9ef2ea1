//! Tests the production agent while no member answers, and with a state file that is outdated,
//! damaged or unwritable.
use super::{TestCluster, simulate, simulate_reaching, sleep};
use crate::adapters::state_file::SimulatedStateFile;
use crate::faults::{AGENTS, FaultTarget as _};
use crate::world::trace::Node;
use model::ip_family::IpFamily;
use serde_json::{Value, json};
use std::collections::BTreeMap;

const N1: Node = Node(AGENTS + 1);

impl TestCluster {
    /// Starts a pod on `n1` that needs its own Secret, a token and the registry. Its container has
    /// the pod's name.
    async fn start_pod(&mut self, name: &str, command: &str) {
        self.send(
            "POST",
            "secrets",
            json!({"metadata": {"name": name}, "stringData": {"key": "value"}}),
        )
        .await;
        let command: Vec<&str> = command.split(' ').collect();
        let container =
            json!({"name": name, "image": "app", "imagePullPolicy": "Always", "command": command});
        let volumes = [
            json!({"name": "secret", "secret": {"secretName": name}}),
            json!({
                "name": "token",
                "projected": {"sources": [{"serviceAccountToken": {"path": "token"}}]},
            }),
        ];
        let spec = json!({
            "nodeName": "n1", "restartPolicy": "OnFailure", "terminationGracePeriodSeconds": 2,
            "containers": [container],
            "volumes": volumes,
        });
        self.send(
            "POST",
            "pods",
            json!({"metadata": {"name": name, "labels": {"app": name}}, "spec": spec}),
        )
        .await;
        sleep(3).await;
    }

    fn kill_members(&self) {
        self.harness.members().into_iter().for_each(|member| self.harness.down(member, true));
    }

    fn power_off(&self) {
        self.harness.down(N1, true);
        self.harness.reboot(N1);
    }

    /// Returns when the node has given up waiting for a leader.
    async fn reboot_without_members(&self) {
        self.kill_members();
        self.power_off();
        self.harness.up(N1);
        sleep(12).await;
    }

    fn file(&self) -> &SimulatedStateFile {
        self.harness.state_file(N1).expect("n1 is a node")
    }

    fn file_mentions(&self, text: &str) -> bool {
        String::from_utf8_lossy(self.file().lock().content.as_deref().unwrap_or_default())
            .contains(text)
    }

    fn starts(&self, pod: &str) -> usize {
        self.machine.lives().iter().filter(|life| life.container == pod).count()
    }

    fn addresses(&self) -> BTreeMap<String, Vec<String>> {
        self.machine
            .views(None)
            .into_iter()
            .filter(|view| view.ready)
            .map(|view| (view.name, view.ips))
            .collect()
    }

    fn has_event(&self, text: &str) -> bool {
        let view = self.harness.view().expect("the cluster has a leader");
        view.list("events", None).any(|event| event.value()["message"].to_string().contains(text))
    }
}

#[test]
fn pods_and_their_network_return_after_a_reboot_during_ten_minutes_without_members_and_registry() {
    simulate(|mut cluster| async move {
        let spec = json!({"selector": {"app": "web"}, "ports": [{"port": 80}]});
        cluster.send("POST", "services", json!({"metadata": {"name": "web"}, "spec": spec})).await;
        cluster.start_pod("web", "run").await;
        cluster.start_pod("crashing", "exit 1 60000").await;
        let network = |cluster: &TestCluster| {
            let harness = &cluster.harness;
            let rules = harness.services()["n1"].applied();
            format!(
                "{:?} {rules:?} {:?} {:?}",
                cluster.addresses(),
                harness.routes(IpFamily::Ipv4)["n1"],
                harness.names()["n1"]
            )
        };
        let before = network(&cluster);
        cluster.start_pod("finishing", "exit 0 30000").await;
        cluster.kill_members();
        cluster.machine.faults().lock().no_registry = true;
        sleep(100).await;
        assert_eq!((network(&cluster), cluster.starts("crashing")), (before.clone(), 2));
        assert!(
            cluster.file_mentions("crashing") && !cluster.file_mentions("finishing"),
            "neither pod nor Secret"
        );
        let changes = cluster.file().lock().changes;
        for boots in [2, 3] {
            cluster.reboot_without_members().await;
            assert_eq!((network(&cluster), cluster.starts("web")), (before.clone(), boots));
            let crashes = cluster.starts("crashing");
            sleep(240).await;
            assert!(cluster.starts("crashing") > crashes);
        }
        assert_eq!(
            cluster.file().lock().changes,
            changes,
            "an unchanged state is not written again"
        );
        cluster.harness.heal();
        sleep(30).await;
        assert_eq!(
            cluster.get("pods", "default", "web")["status"]["containerStatuses"][0]["restartCount"],
            2
        );
        assert_eq!(cluster.get("pods", "default", "finishing")["status"]["phase"], "Succeeded");
        assert_eq!(["web", "finishing"].map(|pod| cluster.starts(pod)), [3, 1]);
    });
}

#[test]
fn many_services_are_saved_in_a_second_file_and_return_after_a_reboot() {
    simulate(|mut cluster| async move {
        let labels: BTreeMap<_, _> = (0..800).map(|n| (format!("l{n}"), "x".repeat(60))).collect();
        let create = async |cluster: &mut TestCluster, name: &str| {
            let metadata = json!({"name": name, "labels": labels});
            let service = json!({"metadata": metadata, "spec": {"ports": [{"port": 80}]}});
            cluster.send("POST", "services", service).await;
            sleep(3).await;
        };
        for name in ["wide-a", "wide-b", "wide-c"] {
            create(&mut cluster, name).await;
        }
        cluster.start_pod("web", "run").await;
        let changes = cluster.file().lock().changes;
        create(&mut cluster, "wide-d").await;
        assert!(!cluster.file_mentions("wide-a") && cluster.file().lock().changes == changes);

        let rules = cluster.harness.services()["n1"].applied();
        assert!(rules.iter().any(|port| port.service == "default/wide-d"));
        cluster.reboot_without_members().await;
        assert_eq!((cluster.harness.services()["n1"].applied(), cluster.starts("web")), (rules, 2));
    });
}

#[test]
fn a_pod_that_was_deleted_by_force_returns_only_while_no_leader_answers() {
    simulate(|mut cluster| async move {
        // A single member answers but cannot lead, so the node waits longer.
        for (pod, members_down, starts) in [("a", 0, 1), ("b", 2, 1), ("c", 3, 2)] {
            cluster.start_pod(pod, "run").await;
            cluster.power_off();
            cluster.send("DELETE", &format!("pods/{pod}?gracePeriodSeconds=0"), Value::Null).await;
            cluster
                .harness
                .members()
                .into_iter()
                .take(members_down)
                .for_each(|member| cluster.harness.down(member, true));
            cluster.harness.up(N1);
            sleep(14).await;
            cluster.harness.heal();
            sleep(30).await;
            assert_eq!(
                (cluster.starts(pod), cluster.machine.views(None).len()),
                (starts, 0),
                "{pod}"
            );
        }
    });
}

#[test]
fn a_terminal_phase_is_reported_only_when_the_state_file_cannot_restart_the_pod() {
    simulate(|mut cluster| async move {
        cluster.start_pod("deleted", "run").await;
        cluster.start_pod("finishing", "exit 0 5000").await;
        cluster.file().lock().read_only = true;
        cluster.send("DELETE", "pods/deleted", Value::Null).await;
        sleep(10).await;
        assert!(
            cluster.addresses().is_empty()
                && cluster.is_running("deleted")
                && cluster.is_running("finishing")
        );
        assert!(cluster.has_event("make its disk writable"));
        cluster.file().heal();
        cluster.file().lock().full = true;
        sleep(20).await;
        assert!(
            cluster.get("pods", "default", "deleted").is_null() && !cluster.is_running("finishing")
        );
        assert!(
            cluster.file().lock().content.is_none() && cluster.has_event("No space left on device")
        );
        cluster.start_pod("newest", "run").await;
        assert!(cluster.is_running("newest"));
        cluster.file().heal();
        sleep(61).await;
        assert!(cluster.file_mentions("newest"));
    });
}

#[test]
fn a_file_that_lost_synced_writes_neither_starts_ended_pods_nor_removes_newer_ones() {
    simulate(|mut cluster| async move {
        for (pod, command) in [("staying", "run"), ("deleted", "run"), ("finishing", "exit 0 5000")]
        {
            cluster.start_pod(pod, command).await;
        }
        let outdated = cluster.file().lock().content.clone();
        cluster.send("DELETE", "pods/deleted", Value::Null).await;
        cluster.start_pod("newer", "run").await;
        sleep(5).await;
        cluster.file().lock().content = outdated;
        cluster.reboot_without_members().await;
        assert_eq!(["staying", "deleted", "finishing"].map(|pod| cluster.starts(pod)), [2, 1, 1]);
        assert!(cluster.machine.views(None).iter().any(|view| view.name == "newer"));
    });
}

#[test]
fn a_damaged_file_starts_nothing_and_is_reported_and_replaced() {
    simulate_reaching(&["state-file-unreadable"], |mut cluster| async move {
        cluster.start_pod("web", "run").await;
        cluster.file().damage();
        cluster.reboot_without_members().await;
        assert_eq!(cluster.starts("web"), 1);
        cluster.harness.heal();
        sleep(30).await;
        assert!(cluster.starts("web") == 2 && cluster.has_event("the state file is damaged"));
        cluster.reboot_without_members().await;
        assert_eq!(cluster.starts("web"), 3);
    });
}

#[test]
fn disabling_the_part_removes_the_state_file_and_enabling_it_writes_the_file() {
    simulate(|mut cluster| async move {
        cluster.start_pod("web", "run").await;
        for (choice, saved) in [("off", false), ("builtin", true)] {
            let patch = json!({"data": {"state-file": choice}});
            cluster
                .client
                .ask("PATCH", "/api/v1/namespaces/kube-system/configmaps/parts", patch)
                .await;
            sleep(2).await;
            assert_eq!(cluster.file().lock().content.is_some(), saved);
        }
    });
}

#[test]
fn a_stalled_write_is_reported_and_delays_no_start() {
    simulate(|mut cluster| async move {
        cluster.file().lock().stalled = true;
        cluster.start_pod("web", "run").await;
        assert!(cluster.is_running("web"));
        sleep(40).await;
        assert!(cluster.has_event("takes more than 30 s"));
    });
}

#[test]
fn a_pod_that_must_pull_never_gets_the_image_of_another_pod() {
    simulate(|mut cluster| async move {
        cluster.start_pod("owner", "run").await;
        cluster.machine.faults().lock().no_registry = true;
        cluster.start_pod("other", "run").await;
        cluster.reboot_without_members().await;
        assert_eq!(
            (cluster.addresses().len(), cluster.starts("owner"), cluster.starts("other")),
            (2, 2, 0)
        );
    });
}
