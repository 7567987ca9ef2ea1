//! Tests the production agent while no member answers, and with a state file that is outdated,
//! damaged or unwritable.
use super::{TestCluster, simulate, simulate_reaching, sleep};
use crate::adapters::state_file::SimulatedStateFile;
use crate::faults::{AGENTS, FaultTarget as _};
use crate::world::trace::Node;
use api::unstructured::elements;
use model::ip_family::IpFamily;
use serde_json::{Value, json};
use std::collections::BTreeMap;

const N1: Node = Node(AGENTS + 1);

impl TestCluster {
    async fn choose_state_file(&mut self, choice: &str) {
        let patch = json!({"data": {"state-file": choice}});
        self.client.ask("PATCH", "/api/v1/namespaces/kube-system/configmaps/parts", patch).await;
        sleep(2).await;
    }

    /// Starts a pod on `n1` that needs the registry. Its container has the pod's name, and mounts
    /// the pod's volumes. `edit` changes the pod first.
    async fn start_edited(&mut self, name: &str, command: &str, edit: impl FnOnce(&mut Value)) {
        let command: Vec<&str> = command.split(' ').collect();
        let container =
            json!({"name": name, "image": "app", "imagePullPolicy": "Always", "command": command});
        let spec = json!({
            "nodeName": "n1", "restartPolicy": "OnFailure", "terminationGracePeriodSeconds": 2,
            "containers": [container],
        });
        let mut pod = json!({"metadata": {"name": name, "labels": {"app": name}}, "spec": spec});
        edit(&mut pod);

        let volumes = elements(&pod["spec"]["volumes"]).iter().enumerate();
        let mounts = volumes
            .map(|(at, volume)| json!({"name": volume["name"], "mountPath": format!("/{at}")}));
        pod["spec"]["containers"][0]["volumeMounts"] = mounts.collect();
        self.send("POST", "pods", pod).await;
        sleep(3).await;
    }

    async fn start_pod(&mut self, name: &str, command: &str) {
        self.start_edited(name, command, |_| ()).await;
    }

    /// Starts a pod that mounts its own Secret and a token besides the default one.
    async fn start_with_secrets(&mut self, name: &str, command: &str) {
        self.send(
            "POST",
            "secrets",
            json!({"metadata": {"name": name}, "stringData": {"key": "value"}}),
        )
        .await;
        let token = json!({"serviceAccountToken": {"path": "own-token"}});
        let volumes = json!([
            {"name": "secret", "secret": {"secretName": name}},
            {"name": "token", "projected": {"sources": [token]}},
        ]);
        self.start_edited(name, command, |pod| pod["spec"]["volumes"] = volumes).await;
    }

    /// Returns the text of a file in one of the pod's volumes.
    fn mounted(&self, pod: &str, path: &str) -> Option<String> {
        let sandbox = self.machine.views(None).into_iter().find(|view| view.name == pod)?;
        self.harness.volumes()["n1"].file(&sandbox.uid, path)
    }

    fn file_has_secrets(&self) -> bool {
        self.file_mentions("[\"secrets\",") || self.file_mentions("\"token\":\"")
    }

    /// Returns when the new agent has given up waiting for a leader.
    async fn restart_agent_without_members(&self, meanwhile: impl FnOnce()) {
        self.kill_members();
        self.harness.down(N1, false);
        meanwhile();
        self.harness.up(N1);
        sleep(12).await;
    }

    fn crash(&self, pod: &str) {
        for container in self.machine.started_containers("default", pod) {
            self.machine.end(&container.id, 1, "Error");
        }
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
        cluster.choose_state_file("with-secrets").await;
        let spec = json!({"selector": {"app": "web"}, "ports": [{"port": 80}]});
        cluster.send("POST", "services", json!({"metadata": {"name": "web"}, "spec": spec})).await;
        cluster.start_with_secrets("web", "run").await;
        cluster.start_with_secrets("crashing", "exit 1 60000").await;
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
        cluster.start_with_secrets("finishing", "exit 0 30000").await;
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
fn after_a_reboot_only_the_pods_without_secrets_start_and_get_their_token_later() {
    simulate(|mut cluster| async move {
        cluster.start_pod("plain", "run").await;
        cluster.start_with_secrets("mounting", "run").await;
        let optional = json!([{"secretRef": {"name": "mounting", "optional": true}}]);
        let reading = |pod: &mut Value| pod["spec"]["containers"][0]["envFrom"] = optional;
        cluster.start_edited("reading", "run", reading).await;
        let token = json!({"serviceAccountToken": {"path": "own-token", "audience": "vault"}});
        let volumes = json!([{"name": "v", "projected": {"sources": [token]}}]);
        cluster.start_edited("vault", "run", |pod| pod["spec"]["volumes"] = volumes).await;
        assert!(cluster.file_mentions("vault") && !cluster.file_has_secrets());

        let pods = ["plain", "mounting", "reading", "vault"];
        cluster.reboot_without_members().await;
        assert_eq!(pods.map(|pod| cluster.starts(pod)), [2, 1, 1, 1]);
        assert!(cluster.mounted("plain", "ca.crt").is_some());
        assert_eq!(cluster.mounted("plain", "token"), None);

        cluster.harness.heal();
        sleep(30).await;
        assert_eq!(pods.map(|pod| cluster.starts(pod)), [2; 4]);
        assert!(cluster.mounted("plain", "token").is_some() && !cluster.file_has_secrets());
        assert!(cluster.has_event("it needs the Secret") && cluster.has_event("it needs a token"));
    });
}

#[test]
fn running_pods_keep_their_secrets_while_an_agent_restarts_without_members() {
    simulate(|mut cluster| async move {
        cluster.start_with_secrets("mounting", "run").await;
        let optional = json!({"name": "v", "secret": {"secretName": "mounting", "optional": true}});
        let edit = |pod: &mut Value| {
            pod["spec"]["automountServiceAccountToken"] = false.into();
            pod["spec"]["volumes"] = json!([optional]);
        };
        cluster.start_edited("optional", "run", edit).await;
        let source = json!([{"secretRef": {"name": "mounting", "optional": true}}]);
        let reading = |pod: &mut Value| pod["spec"]["containers"][0]["envFrom"] = source;
        cluster.start_edited("reading", "run", reading).await;
        let files = |cluster: &TestCluster| {
            [("mounting", "key"), ("mounting", "token"), ("optional", "key")]
                .map(|(pod, path)| cluster.mounted(pod, path).expect("the file exists"))
        };
        let before = files(&cluster);

        let pods = ["mounting", "optional", "reading"];
        cluster.restart_agent_without_members(|| ()).await;
        for pod in pods {
            cluster.crash(pod);
        }
        sleep(60).await;
        assert_eq!((pods.map(|pod| cluster.starts(pod)), files(&cluster)), ([2, 2, 1], before));

        cluster.harness.heal();
        sleep(30).await;
        assert_eq!(pods.map(|pod| cluster.starts(pod)), [2; 3]);
        assert_eq!(cluster.mounted("optional", "key").as_deref(), Some("value"));
    });
}

#[test]
fn a_file_of_an_earlier_version_starts_its_pods_and_loses_its_secrets_without_members() {
    simulate(|mut cluster| async move {
        cluster.choose_state_file("with-secrets").await;
        cluster.start_pod("plain", "run").await;
        cluster.start_with_secrets("mounting", "run").await;
        cluster.kill_members();
        cluster.power_off();

        // Such a file differs in lacking the operator's consent.
        let text = String::from_utf8(cluster.file().lock().content.clone().expect("a file"));
        let text = text.expect("the file is text").replace(",\"has_secrets\":true", "");
        let (_, body) = text.split_once('\n').expect("it has a first line");
        let header = format!("rutter-node-state 1 {:08x}", crc32c::crc32c(body.as_bytes()));
        cluster.file().lock().content = Some(format!("{header}\n{body}").into_bytes());
        assert!(cluster.file_has_secrets());

        cluster.harness.up(N1);
        sleep(1).await;
        assert!(cluster.file_mentions("mounting") && !cluster.file_has_secrets());
        sleep(12).await;
        assert_eq!(["plain", "mounting"].map(|pod| cluster.starts(pod)), [2, 1]);
    });
}

#[test]
fn a_second_writer_starts_without_a_leader_only_if_it_asks_or_has_kept_running() {
    simulate(|mut cluster| async move {
        let of_set = |pod: &mut Value| {
            pod["metadata"]["labels"]["statefulset.kubernetes.io/pod-name"] = "db-0".into();
        };
        let shared = |pod: &mut Value| {
            pod["spec"]["volumes"] = json!([{"name": "v", "nfs": {"server": "s", "path": "/"}}]);
        };
        let asking = |pod: &mut Value| {
            of_set(pod);
            pod["metadata"]["annotations"] = json!({"rutter.dev/start-without-leader": "true"});
        };
        cluster.start_edited("running", "run", of_set).await;
        cluster.start_edited("stopped", "run", of_set).await;
        cluster.start_edited("writer", "run", shared).await;
        cluster.start_edited("asking", "run", asking).await;

        let pods = ["running", "stopped", "writer", "asking"];
        cluster.restart_agent_without_members(|| cluster.crash("stopped")).await;
        cluster.crash("running");
        sleep(30).await;
        assert_eq!(pods.map(|pod| cluster.starts(pod)), [2, 1, 1, 1]);

        // One member answers, but it has no majority, and so its view may be stale.
        cluster.reboot_without_members().await;
        cluster.harness.up(cluster.harness.members()[0]);
        sleep(60).await;
        assert_eq!(pods.map(|pod| cluster.starts(pod)), [2, 1, 1, 2]);

        cluster.harness.heal();
        sleep(30).await;
        assert_eq!(pods.map(|pod| cluster.starts(pod)), [3, 2, 2, 2]);
        assert!(cluster.has_event("belongs to a StatefulSet") && cluster.has_event("may write to"));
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
            cluster.choose_state_file(choice).await;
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
