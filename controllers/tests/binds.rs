//! Binding a pod queues a controller only if the controller may have to act.
use crate::cluster::{Cluster, daemon_set, deployment, replica_set, stateful_set};
use serde_json::{Value, json};
use std::collections::BTreeSet;

const ZONE: &str = "topology.kubernetes.io/zone";

/// Creates the objects, and binds their pods to a node with a zone and the `taints`. Returns the
/// queued controllers.
fn queued_by_binds(objects: Vec<(&str, Value)>, taints: Value) -> Vec<&'static str> {
    let mut cluster = Cluster::new(1);
    cluster.update("nodes", "", "n1", |node| {
        node["metadata"]["labels"][ZONE] = "a".into();
        node["spec"]["taints"] = taints;
    });
    objects.into_iter().for_each(|(resource, object)| cluster.create(resource, object));
    cluster.run_controllers();
    let view = cluster.view();
    assert!(view.count("pods", Some("default")) > 0);
    let queued: BTreeSet<_> =
        view.list("pods", Some("default")).flat_map(|pod| cluster.bind(pod, "n1")).collect();
    cluster.run_controllers();
    cluster.check_converged();
    queued.into_iter().collect()
}

#[test]
fn an_ordinary_bind_queues_no_controller() {
    let web = deployment("web", 3);
    let object = |version, kind, spec| {
        json!({
            "apiVersion": version, "kind": kind,
            "metadata": {"name": "web", "namespace": "default"},
            "spec": spec,
        })
    };
    let selector = &web["spec"]["selector"];
    let objects = vec![
        (
            "services",
            object(
                "v1",
                "Service",
                json!({"selector": selector["matchLabels"], "ports": [{"port": 80}]}),
            ),
        ),
        ("resourcequotas", object("v1", "ResourceQuota", json!({"hard": {"pods": "10"}}))),
        (
            "poddisruptionbudgets.policy",
            object(
                "policy/v1",
                "PodDisruptionBudget",
                json!({"selector": selector, "minAvailable": 1}),
            ),
        ),
        ("statefulsets.apps", stateful_set("db", 1)),
        ("daemonsets.apps", daemon_set("agent")),
        ("deployments.apps", web),
    ];
    assert_eq!(queued_by_binds(objects, json!([])), [""; 0]);
}

#[test]
fn a_bind_to_an_evicting_node_or_out_of_the_selector_queues_a_controller() {
    let mut set = replica_set("web", 1);
    let evicting = json!([{"key": "leave", "effect": "NoExecute"}]);
    assert_eq!(
        queued_by_binds(vec![("replicasets.apps", set.clone())], evicting),
        ["node_lifecycle"]
    );
    set["spec"]["selector"]["matchExpressions"] =
        json!([{"key": ZONE, "operator": "DoesNotExist"}]);
    assert_eq!(queued_by_binds(vec![("replicasets.apps", set)], json!([])), ["replica_set"]);
}
