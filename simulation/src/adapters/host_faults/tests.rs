//! Tests the production agent in a simulated cluster while calls hang, resources run low or its
//! machine is about to go. All times are virtual.
mod drained_machines;
mod joining_members;
mod lost_containers;
mod network;
mod offline;
mod policies;
mod predecessors;
mod resources;
mod usage;
mod volumes;

use super::HostCall;
use crate::adapters::machine::Machine;
use crate::harness::Harness;
use crate::harness::addresses::CLIENTS;
use crate::harness::api_client::{ApiClient, ApiResponse};
use crate::run::form;
use crate::scenario::Scenario;
use crate::scenario::file::ScenarioFile;
use crate::world::World;
use crate::world::trace::Node;
use crate::world::watchdog::run_watched;
use node::agent::pressure::Availability;
use serde_json::{Value, json};
use std::assert_matches;
use std::time::Duration;

/// No client runs. Naming one keeps the seed from drawing a cloud.
const SCENARIO: &str = "members 3\nnodes 2\nruntime pull 50ms call 5ms failing 0 crashing 0\n\
    clients 1 rollouts\nfaults none";
const RUN_NANOS_MAX: u64 = 1_000_000_000_000;

/// A cluster whose node `n1` runs on `machine`.
struct TestCluster {
    harness: Harness,
    client: ApiClient,
    machine: Machine,
}

fn simulate<F: Future<Output = ()> + Send + 'static>(test: fn(TestCluster) -> F) {
    simulate_reaching(&[], test);
}

/// Like `simulate`, and fails unless the run reaches these marks.
fn simulate_reaching<F: Future<Output = ()> + Send + 'static>(
    marks: &'static [&'static str],
    test: fn(TestCluster) -> F,
) {
    simulate_in(SCENARIO, marks, test);
}

/// Like `simulate_reaching`, with the settings of another scenario. It must have two nodes.
fn simulate_in<F: Future<Output = ()> + Send + 'static>(
    settings: &'static str,
    marks: &'static [&'static str],
    test: fn(TestCluster) -> F,
) {
    let run = move || {
        let _marks = model::marks::ExpectedMarks::new(marks);
        let scenario =
            Scenario::drawn(1, &ScenarioFile::read(settings).expect("the scenario is valid"));
        let world = World::new(scenario.seed, scenario.order);
        let harness = Harness::new(&world, &scenario);
        let (passed, result) = tokio::sync::mpsc::unbounded_channel();
        world.spawn_on(Node::default(), "test", async move {
            form(&harness, 2).await.expect("the cluster forms");
            let client = harness.api_client(Node(CLIENTS + 1));
            test(TestCluster { machine: harness.machines()["n1"].clone(), client, harness }).await;
            passed.send(()).expect("the receiver outlives the world");
        });
        world.run(RUN_NANOS_MAX, |_| result.is_closed());
        let panics = world.panics();
        world.enter(|| world.clear());
        (!result.is_empty(), panics)
    };
    let (passed, panics) = run_watched(1, run).expect("the simulation ends");
    assert!(passed && panics.is_empty(), "{panics:?}");
}

impl TestCluster {
    async fn send(&mut self, method: &str, path: &str, object: Value) {
        let response =
            self.client.ask(method, &format!("/api/v1/namespaces/default/{path}"), object).await;
        assert_matches!(response, ApiResponse::Answer(200 | 201, _));
    }

    /// Creates a pod on `n1` with two containers. Its image and its optional ConfigMap have the
    /// pod's name.
    async fn create_pod(&mut self, name: &str) {
        let containers = ["a", "b"].map(|container| json!({"name": container, "image": name}));
        let volume = json!({"name": "v", "configMap": {"name": name, "optional": true}});
        let spec = json!({"nodeName": "n1", "containers": containers, "volumes": [volume]});
        self.send(
            "POST",
            "pods",
            json!({"apiVersion": "v1", "kind": "Pod", "metadata": {"name": name}, "spec": spec}),
        )
        .await;
    }

    fn get(&self, resource: &str, namespace: &str, name: &str) -> Value {
        let view = self.harness.view().expect("the cluster has a leader");
        view.get(resource, namespace, name).map(|object| object.value()).unwrap_or_default()
    }

    fn is_running(&self, pod: &str) -> bool {
        self.get("pods", "default", pod)["status"]["phase"] == "Running"
    }

    fn condition(&self, kind: &str) -> Value {
        let node = self.get("nodes", "", "n1");
        let mut conditions = node["status"]["conditions"].as_array().into_iter().flatten();
        conditions.find(|condition| condition["type"] == kind).cloned().unwrap_or_default()
    }

    fn has_taint(&self, name: &str) -> bool {
        let node = self.get("nodes", "", "n1");
        let mut taints = node["spec"]["taints"].as_array().into_iter().flatten();
        taints.any(|taint| taint["key"] == format!("node.kubernetes.io/{name}"))
    }
}

async fn sleep(seconds: u64) {
    rt::sleep(Duration::from_secs(seconds)).await;
}

#[test]
fn a_pod_starts_within_five_seconds_while_a_pull_a_mount_and_a_listing_hang() {
    simulate_reaching(&["container-listing-failed"], |mut cluster| async move {
        cluster.create_pod("old").await;
        sleep(5).await;
        assert!(cluster.is_running("old"));
        let uid = cluster.get("pods", "default", "old")["metadata"]["uid"]
            .as_str()
            .expect("a pod has a uid")
            .into();
        cluster.machine.faults().lock().hanging = vec![
            HostCall::Pull("pulling".into()),
            HostCall::Mount("mounting".into()),
            HostCall::Mount("old".into()),
            HostCall::ListPod(uid),
        ];
        cluster.create_pod("pulling").await;
        cluster.create_pod("mounting").await;
        // The new ConfigMap makes the agent refresh the volume of the running pod.
        let config_map =
            json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "old"}});
        cluster.send("POST", "configmaps", config_map).await;
        sleep(15).await;
        cluster.create_pod("new").await;
        sleep(5).await;
        assert_eq!(
            ["pulling", "mounting", "new"].map(|pod| cluster.is_running(pod)),
            [false, false, true]
        );
        sleep(60).await;
        assert_eq!(cluster.condition("Ready")["status"], "True");
        cluster.machine.faults().lock().hanging.clear();
        sleep(5).await;
        assert!(cluster.is_running("pulling") && cluster.is_running("mounting"));
    });
}

#[test]
fn a_runtime_that_does_not_answer_makes_the_node_not_ready_within_a_minute() {
    simulate(|mut cluster| async move {
        cluster.machine.faults().lock().hanging = vec![HostCall::List];
        sleep(60).await;
        let ready = cluster.condition("Ready");
        assert_eq!(ready["status"], "False");
        assert_eq!(ready["message"], "container runtime is down: no answer within 5 s");
        assert!(cluster.has_taint("not-ready"));
        let node = cluster.get("nodes", "", "n1");
        sleep(70).await;
        assert_eq!(
            cluster.get("nodes", "", "n1"),
            node,
            "the Node is not rewritten while nothing changes"
        );
        cluster.machine.faults().lock().hanging.clear();
        sleep(25).await;
        assert!(cluster.condition("Ready")["status"] == "True" && !cluster.has_taint("not-ready"));
        cluster.create_pod("new").await;
        sleep(5).await;
        assert!(cluster.is_running("new"));
    });
}

#[test]
fn stale_listings_start_nothing_twice() {
    simulate(|mut cluster| async move {
        cluster.machine.faults().lock().listing_delay = Some(Duration::from_secs(1));
        cluster.create_pod("slow").await;
        // Each change requests a listing, so there is always one that began before the running
        // action had its effect.
        for change in 0..40 {
            let patch = json!({"metadata": {"labels": {"change": change.to_string()}}});
            cluster.send("PATCH", "pods/slow", patch).await;
            rt::sleep(Duration::from_millis(500)).await;
        }
        assert!(cluster.is_running("slow"));
        let sandboxes = cluster.machine.views(None);
        assert_eq!((sandboxes.len(), cluster.machine.lives().len()), (1, 2));
        assert_eq!(sandboxes[0].id, "s1", "the first sandbox was not replaced");
    });
}

#[test]
fn resource_pressure_taints_the_node_until_the_transition_period_ends() {
    simulate(|cluster| async move {
        let pressures = |cluster: &TestCluster| {
            ["Memory", "Disk", "PID"].map(|name| {
                let active = cluster.condition(&format!("{name}Pressure"))["status"] == "True";
                assert_eq!(
                    cluster.has_taint(&format!("{}-pressure", name.to_lowercase())),
                    active,
                    "{name}"
                );
                active
            })
        };
        let faults = cluster.machine.faults();
        faults.lock().other_file_bytes = crate::scenario::size::NODE_DISK_BYTES;
        sleep(5).await;
        assert_eq!(pressures(&cluster), [false, true, false]);
        faults.lock().pids = Some(Availability { free: 1, total: 100 });
        sleep(5).await;
        *faults.lock() = Default::default();
        sleep(15).await;
        assert_eq!(pressures(&cluster), [false, true, true]);
        sleep(10).await;
        assert_eq!(pressures(&cluster), [false; 3]);
    });
}

#[test]
fn a_node_gets_only_its_own_dns_endpoint() {
    simulate(|cluster| async move {
        sleep(5).await;
        assert!(
            cluster
                .get("endpointslices.discovery.k8s.io", "kube-system", "kube-dns-n2")
                .is_object()
        );
        let services = cluster.harness.names()["n1"].clone().unwrap_or_default().services;
        let slices = services.values().flat_map(|objects| &objects.slices);
        let slices: Vec<Value> =
            slices.map(|slice| serde_json::from_str(slice).expect("JSON")).collect();
        let names: Vec<&Value> = slices.iter().map(|slice| &slice["metadata"]["name"]).collect();
        assert_eq!(names, ["kubernetes", "kube-dns-n1"]);
    });
}
