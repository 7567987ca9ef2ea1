//! Tests of the condition and the finalizer of ServiceCIDRs.
use crate::cluster::{Cluster, condition};
use api::kinds::core::service::allocation::record;
use api::typed::networking_v1::{IPAddress, ServiceCIDR};
use model::object::key::Key;
use serde_json::json;

const CIDRS: &str = ServiceCIDR::RESOURCE;

fn create(cluster: &mut Cluster, name: &str, range: &str) {
    let cidr = json!({
        "apiVersion": "networking.k8s.io/v1", "kind": "ServiceCIDR",
        "metadata": {"name": name},
        "spec": {"cidrs": [range]},
    });
    cluster.create(CIDRS, cidr);
    cluster.settle();
}

/// Each ServiceCIDR with the status of its condition, a minute later.
fn states(cluster: &mut Cluster) -> Vec<String> {
    cluster.settle();
    cluster.advance(60);
    let cidrs = cluster.list(CIDRS, "");
    let name = |cidr| ServiceCIDR::new(cidr).metadata().name();
    cidrs.iter().map(|cidr| format!("{} {}", name(cidr), condition(cidr, "Ready").0)).collect()
}

#[test]
fn a_service_cidr_is_ready_and_stays_while_only_it_covers_an_address() {
    let mut cluster = Cluster::new(0);
    create(&mut cluster, "narrow", "203.0.113.0/28");
    let address = Key::new(IPAddress::RESOURCE, "", "203.0.113.7");
    cluster.create(IPAddress::RESOURCE, record(&address, "default", "web"));
    assert_eq!(states(&mut cluster), ["narrow True"]);

    cluster.delete(CIDRS, "", "narrow", "");
    assert_eq!(states(&mut cluster), ["narrow False"]);
    create(&mut cluster, "wide", "203.0.113.0/24");
    assert_eq!(states(&mut cluster), ["wide True"]);

    cluster.delete(CIDRS, "", "wide", "");
    assert_eq!(states(&mut cluster), ["wide False"]);
    cluster.delete(IPAddress::RESOURCE, "", "203.0.113.7", "");
    assert_eq!(states(&mut cluster), [""; 0]);
}
