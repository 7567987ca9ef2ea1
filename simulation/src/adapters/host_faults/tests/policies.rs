//! The agent keeps the pods of a NetworkPolicy isolated through faults, and reports its problems.
use super::network::{begin, has_event};
use super::{TestCluster, simulate, sleep};
use crate::harness::api_client::ApiResponse;
use api::network_policy::ENTRIES_MAX;
use serde_json::{Value, json};
use std::assert_matches;

const POLICIES: &str = "/apis/networking.k8s.io/v1/namespaces/default/networkpolicies";
const PARTS: &str = "/api/v1/namespaces/kube-system/configmaps/parts";
const CONDITION: &str = "NetworkPolicyUnavailable";

async fn ask(cluster: &mut TestCluster, method: &str, path: &str, body: Value) {
    let response = cluster.client.ask(method, path, body).await;
    assert_matches!(response, ApiResponse::Answer(200 | 201, _));
    sleep(2).await;
}

/// A policy for the pods without the label `open`.
fn policy(name: &str, ingress: Value) -> Value {
    let selector = json!({"matchExpressions": [{"key": "open", "operator": "DoesNotExist"}]});
    json!({"metadata": {"name": name}, "spec": {"podSelector": selector, "ingress": ingress}})
}

/// The number of policies that allow something, for each isolated pod of `n1`.
fn isolated(cluster: &TestCluster) -> Vec<usize> {
    let table = cluster.harness.policies()["n1"].clone().unwrap_or_default();
    table.isolated.values().map(Vec::len).collect()
}

#[test]
fn only_a_selected_pod_waits_for_rules_and_it_keeps_them_until_its_containers_stop() {
    simulate(|mut cluster| async move {
        let broken = begin(&cluster, "no-network-updates");
        ask(&mut cluster, "POST", POLICIES, policy("a", json!([{}]))).await;
        cluster.create_pod("selected").await;
        let spec = json!({"nodeName": "n1", "containers": [{"name": "c", "image": "open"}]});
        let open = json!({"metadata": {"name": "open", "labels": {"open": ""}}, "spec": spec});
        cluster.send("POST", "pods", open).await;
        sleep(5).await;
        assert!(cluster.is_running("open") && !cluster.is_running("selected"));
        assert_eq!(cluster.condition(CONDITION)["status"], "True");
        assert!(has_event(&cluster, "NetworkPolicyNotApplied"));

        (broken.fault.undo)(&cluster.harness, &broken);
        sleep(31).await;
        assert!(cluster.is_running("selected"));
        assert_eq!(cluster.condition(CONDITION)["status"], "False");

        begin(&cluster, "flush-rules");
        assert_eq!(isolated(&cluster), [0; 0]);
        sleep(31).await;
        assert_eq!(isolated(&cluster), [1]);

        // With its last pod, the node loses the policies of the namespace.
        for name in ["open", "selected"] {
            cluster.send("DELETE", &format!("pods/{name}?gracePeriodSeconds=0"), Value::Null).await;
        }
        let runs = |cluster: &TestCluster| {
            let sandboxes = cluster.machine.views(None).into_iter();
            let mut containers =
                sandboxes.filter(|one| one.name == "selected").flat_map(|one| one.containers);
            containers.any(|container| container.end.is_none())
        };
        let mut seen = Vec::new();
        while runs(&cluster) {
            seen.push(isolated(&cluster));
            rt::sleep(std::time::Duration::from_millis(20)).await;
        }
        assert!(seen.contains(&vec![0]) && !seen.contains(&vec![]), "{seen:?}");
        sleep(2).await;
        assert_eq!(isolated(&cluster), [0; 0]);
    });
}

#[test]
fn the_node_reports_limits_and_missing_source_checks_and_follows_the_part() {
    simulate(|mut cluster| async move {
        let message = |cluster: &TestCluster| cluster.condition(CONDITION)["message"].to_string();
        cluster.create_pod("selected").await;
        ask(&mut cluster, "POST", POLICIES, policy("a", json!([{}]))).await;
        ask(&mut cluster, "POST", POLICIES, policy("b", json!(vec![json!({}); ENTRIES_MAX]))).await;
        assert_eq!(isolated(&cluster), [1]);
        assert!(message(&cluster).contains("from default/b on"), "{}", message(&cluster));

        ask(&mut cluster, "PATCH", PARTS, json!({"data": {"pod-source-checks": "off"}})).await;
        assert!(message(&cluster).contains("pod-source-checks is off"), "{}", message(&cluster));
        assert!(has_event(&cluster, "NetworkPolicyImpaired"));

        for (choice, expected) in [("off", vec![]), ("builtin", vec![1])] {
            ask(&mut cluster, "PATCH", PARTS, json!({"data": {"network-policy": choice}})).await;
            assert_eq!(isolated(&cluster), expected, "{choice}");
        }
    });
}
