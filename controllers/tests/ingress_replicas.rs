//! The proxy has a pod on each machine, also during a rollout.
use crate::cluster::{Cluster, node};
use crate::ingress::{backend, create};
use api::kinds::networking::ingress::route_table::{PROXY_NAME, PROXY_NAMESPACE};
use api::unstructured::text;
use serde_json::{Value, json};
use std::collections::BTreeSet;

const DEPLOYMENTS: &str = "deployments.apps";

fn add_node(cluster: &mut Cluster, name: &str, address: &str) {
    let mut node = node(name);
    node["status"]["addresses"] = json!([{"type": "InternalIP", "address": address}]);
    cluster.create("nodes", node);
}

fn with_machines(count: usize) -> Cluster {
    let mut cluster = Cluster::new(0);
    cluster.pending_max = 0;
    for number in 1..=count {
        add_node(&mut cluster, &format!("n{number}"), &format!("192.0.2.{number}"));
    }
    create(&mut cluster, "default", "web", json!({"defaultBackend": backend("web")}));
    cluster
}

fn replicas(cluster: &mut Cluster) -> Value {
    cluster.settle();
    let proxy = cluster.get(DEPLOYMENTS, PROXY_NAMESPACE, PROXY_NAME).expect("the proxy");
    proxy["spec"]["replicas"].clone()
}

/// Binds the first pod that has no node. Returns whether there was one.
fn place(cluster: &mut Cluster, node: &str) -> bool {
    let pods = cluster.active(PROXY_NAMESPACE);
    let Some(pod) = pods.iter().find(|pod| text(pod, "/spec/nodeName").is_empty()) else {
        return false;
    };
    cluster.update("pods", PROXY_NAMESPACE, text(pod, "/metadata/name"), |pod| {
        pod["spec"]["nodeName"] = node.into()
    });
    cluster.settle();
    true
}

#[test]
fn the_replicas_follow_the_machines_until_a_user_sets_them() {
    let mut cluster = with_machines(2);
    assert_eq!(replicas(&mut cluster), 2);
    add_node(&mut cluster, "beside-n2", "192.0.2.2");
    assert_eq!(replicas(&mut cluster), 2, "the nodes of one machine share its proxy");
    add_node(&mut cluster, "n3", "192.0.2.3");
    assert_eq!(replicas(&mut cluster), 3);
    cluster.delete("nodes", "", "n3", "");
    assert_eq!(replicas(&mut cluster), 2);

    cluster.update(DEPLOYMENTS, PROXY_NAMESPACE, PROXY_NAME, |proxy| {
        proxy["spec"]["replicas"] = 1.into()
    });
    add_node(&mut cluster, "n4", "192.0.2.4");
    assert_eq!(replicas(&mut cluster), 1);
}

#[test]
fn a_rollout_leaves_no_machine_without_a_proxy() {
    let nodes = ["n1", "n2", "n3"];
    for order in [["n1", "n2", "n3"], ["n3", "n1", "n2"], ["n2", "n3", "n1"]] {
        let mut cluster = with_machines(3);
        assert!(nodes.iter().all(|node| place(&mut cluster, node)));
        cluster.update(DEPLOYMENTS, PROXY_NAMESPACE, PROXY_NAME, |proxy| {
            proxy["spec"]["template"]["metadata"]["annotations"]["restarted"] = "now".into()
        });
        cluster.settle();
        for node in order {
            assert!(place(&mut cluster, node), "the rollout has a pod for {node}");
            let pods = cluster.active(PROXY_NAMESPACE);
            let served = BTreeSet::from_iter(pods.iter().map(|pod| text(pod, "/spec/nodeName")));
            assert!(served.is_superset(&nodes.into()), "after {node} of {order:?}: {served:?}");
        }
        assert_eq!(cluster.active(PROXY_NAMESPACE).len(), 3);
    }
}
