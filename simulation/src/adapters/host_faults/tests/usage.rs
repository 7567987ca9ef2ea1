//! Follows a simulated load through the runtime, the agent, the leader, `metrics.k8s.io` and the
//! autoscaler.
use super::{ApiResponse, HostCall, Node, TestCluster, simulate, sleep};
use crate::adapters::pod_network::SimulatedPodNetwork;
use crate::adapters::runtime::SimulatedRuntime;
use crate::faults::FaultTarget as _;
use crate::workloads::metrics::{AUTOSCALERS, DEPLOYMENTS, autoscaler, deployment};
use api::kinds::autoscaling::horizontal_pod_autoscaler::RESOURCE;
use api::quantity::thousandths;
use api::unstructured::{items, text};
use node::runtime::{ContainerSpec, Runtime as _, SandboxSpec};
use serde_json::{Value, json};
use std::sync::Arc;

impl TestCluster {
    async fn expect(&mut self, code: u16, method: &str, path: &str, body: Value) -> Value {
        match self.client.ask(method, path, body).await {
            ApiResponse::Answer(found, value) if found == code => value,
            other => panic!("{method} {path}: {other:?}"),
        }
    }

    async fn metrics(&mut self, code: u16, path: &str) -> Value {
        self.expect(code, "GET", &format!("/apis/metrics.k8s.io/v1beta1/{path}"), Value::Null).await
    }

    async fn switch_metrics(&mut self, choice: &str) {
        let path = "/api/v1/namespaces/kube-system/configmaps";
        self.client
            .ask(
                "POST",
                path,
                json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "parts"}}),
            )
            .await;
        self.expect(200, "PATCH", &format!("{path}/parts"), json!({"data": {"metrics": choice}}))
            .await;
        sleep(5).await;
    }

    /// Returns the successive replica counts of `busy` during the next `seconds`.
    async fn replicas_during(&self, seconds: u64) -> Vec<Value> {
        let mut seen = Vec::new();
        for _ in 0..seconds {
            seen.push(self.get("deployments.apps", "default", "busy")["spec"]["replicas"].take());
            sleep(1).await;
        }
        seen.dedup();
        seen
    }
}

#[test]
fn the_simulated_runtime_meets_the_usage_contract() {
    simulate(|cluster| async move {
        // The agent would remove a sandbox without a pod.
        cluster.harness.down(Node(crate::faults::AGENTS + 1), false);
        let runtime =
            SimulatedRuntime::new(&cluster.machine, Arc::new(SimulatedPodNetwork::default()));
        let sandbox = SandboxSpec { uid: "u".into(), host_network: true, ..SandboxSpec::default() };
        runtime.pull("app", None).await.expect("pulls");
        let idle =
            ContainerSpec { name: "idle".into(), image: "app".into(), ..ContainerSpec::default() };
        let busy = ContainerSpec {
            name: "busy".into(),
            command: vec!["serve".into(), "1000".into()],
            ..idle.clone()
        };
        contracts::usage::check(&runtime, sandbox, busy, idle).await;
    });
}

#[test]
fn every_member_serves_usage_soon_after_a_start_and_only_while_it_is_recent() {
    simulate(|mut cluster| async move {
        cluster.create_pod("idle").await;
        cluster.expect(201, "POST", DEPLOYMENTS, deployment()).await;
        sleep(6).await;
        for _ in 0..3 {
            cluster.client.turn();
            assert_eq!(items(&cluster.metrics(200, "nodes").await, "/items").len(), 2);
            let selected = cluster.metrics(200, "pods?labelSelector=app%3Dbusy").await;
            let [busy] = items(&selected, "/items") else { panic!("{selected}") };
            assert!(
                (30..=31).contains(&thousandths(text(busy, "/containers/0/usage/cpu"))),
                "{busy}"
            );
            assert_eq!(busy["containers"][0]["usage"]["memory"], "16384Ki");
            assert_eq!(
                items(&cluster.metrics(200, "namespaces/default/pods/idle").await, "/containers")
                    .len(),
                2
            );
        }
        assert_eq!(cluster.metrics(200, "namespaces/other/pods").await["items"], json!([]));
        let selected = cluster.metrics(200, "nodes?fieldSelector=metadata.name%3Dn2").await;
        assert_eq!(selected["items"][0]["metadata"]["name"], "n2");
        cluster.metrics(400, "pods?fieldSelector=unknown%3D1").await;
        cluster.metrics(405, "pods?watch=true").await;
        cluster.switch_metrics("off").await;
        cluster.metrics(404, "nodes").await;
        cluster.switch_metrics("builtin").await;
        cluster.metrics(200, "namespaces/default/pods/idle").await;
        cluster.machine.faults().lock().hanging = vec![HostCall::Stats];
        sleep(61).await;
        cluster.metrics(404, "namespaces/default/pods/idle").await;
        cluster.metrics(200, "nodes/n2").await;
    });
}

#[test]
fn a_steady_load_causes_no_oscillation_and_no_writes_even_without_a_window() {
    simulate(|mut cluster| async move {
        cluster.expect(201, "POST", DEPLOYMENTS, deployment()).await;
        cluster.expect(201, "POST", AUTOSCALERS, autoscaler(90, 10, 0)).await;
        assert_eq!(cluster.replicas_during(90).await, [1, 4]);
        cluster.expect(200, "PATCH", &format!("{AUTOSCALERS}/busy"), autoscaler(200, 10, 0)).await;
        let mut seen = cluster.replicas_during(75).await;
        seen.retain(|replicas| replicas != 4);
        assert_eq!(seen, [2]);
        let index = || cluster.harness.view().expect("a leader").index();
        let before = index();
        let steady = cluster.get(RESOURCE, "default", "busy");
        sleep(60).await;
        assert_eq!(index(), before, "the log does not grow");
        let leader = cluster.harness.leader().expect("a leader").id();
        cluster.harness.down(Node(u16::try_from(leader).expect("a small id")), false);
        sleep(45).await;
        assert_eq!(
            cluster.get(RESOURCE, "default", "busy"),
            steady,
            "a new leader waits for its first samples"
        );
    });
}
