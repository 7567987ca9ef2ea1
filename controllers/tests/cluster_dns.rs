//! Tests of the Service `kube-dns` and its endpoints.

use crate::cluster::{Cluster, node};
use serde_json::{Value, json};

const SLICES: &str = "endpointslices.discovery.k8s.io";

/// Node and address of each endpoint.
fn endpoints(cluster: &Cluster) -> Vec<(String, String)> {
    let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
    let slices = cluster.list(SLICES, "kube-system");
    let all = slices.iter().flat_map(|slice| slice["endpoints"].as_array().into_iter().flatten());
    all.map(|one| (text(&one["nodeName"]), text(&one["addresses"][0]))).collect()
}

#[test]
fn each_node_is_an_endpoint_of_kube_dns_until_it_is_deleted() {
    let mut cluster = Cluster::new(2);
    let service = cluster.get("services", "kube-system", "kube-dns").expect("the Service");
    assert_eq!(service["spec"]["clusterIP"], "10.96.0.10");
    assert_eq!(
        (&service["spec"]["internalTrafficPolicy"], &service["spec"]["sessionAffinity"]),
        (&json!("Local"), &json!("None"))
    );
    let claim = cluster.get("ipaddresses.networking.k8s.io", "", "10.96.0.10").expect("its claim");
    assert_eq!(claim["spec"]["parentRef"]["name"], "kube-dns");
    let one = |node: &str, address: &str| (node.to_owned(), address.to_owned());
    assert_eq!(endpoints(&cluster), [one("n1", "10.244.0.1"), one("n2", "10.244.1.1")]);
    cluster.delete("nodes", "", "n1", "");
    cluster.create("nodes", node("n3"));
    cluster.settle();
    assert_eq!(endpoints(&cluster), [one("n2", "10.244.1.1"), one("n3", "10.244.0.1")]);
}

#[test]
fn a_selector_on_kube_dns_replaces_the_node_endpoints() {
    let mut cluster = Cluster::new(1);
    cluster.update("services", "kube-system", "kube-dns", |service| {
        service["spec"]["selector"] = json!({"k8s-app": "coredns"})
    });
    cluster.settle();
    assert_eq!(endpoints(&cluster), []);
    cluster.update("services", "kube-system", "kube-dns", |service| {
        service["spec"]["selector"] = json!({})
    });
    cluster.settle();
    assert_eq!(endpoints(&cluster).len(), 1);
}

#[test]
fn kube_dns_is_recreated_unless_another_service_has_its_cluster_ip() {
    let mut cluster = Cluster::new(1);
    cluster.delete("services", "kube-system", "kube-dns", "");
    cluster.settle();
    assert!(cluster.get("services", "kube-system", "kube-dns").is_some());
    cluster.update("ipaddresses.networking.k8s.io", "", "10.96.0.10", |claim| {
        claim["spec"]["parentRef"]["name"] = "other".into()
    });
    cluster.delete("services", "kube-system", "kube-dns", "");
    cluster.settle();
    assert!(cluster.get("services", "kube-system", "kube-dns").is_none());
    assert_eq!(endpoints(&cluster), []);
}

#[test]
fn turning_dns_off_frees_the_name_and_cluster_ip_of_kube_dns() {
    let mut cluster = Cluster::new(1);
    let mut service = cluster.get("services", "kube-system", "kube-dns").expect("the Service");
    cluster.select_part("dns", "coredns");
    assert_eq!(cluster.get("ipaddresses.networking.k8s.io", "", "10.96.0.10"), None);
    assert_eq!(
        (cluster.get("services", "kube-system", "kube-dns"), endpoints(&cluster)),
        (None, vec![])
    );
    service["spec"]["selector"] = json!({"k8s-app": "kube-dns"});
    cluster.create("services", service);
    cluster.settle();
    assert!(
        cluster.get("services", "kube-system", "kube-dns").is_some(),
        "the user's Service stays"
    );
    cluster.delete("services", "kube-system", "kube-dns", "");
    cluster.select_part("dns", "builtin");
    assert_eq!(endpoints(&cluster).len(), 1);
}
