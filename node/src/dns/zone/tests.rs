//! Tests the examples of the Kubernetes DNS specification 1.1.0, and cases that it leaves open.
use super::*;
use crate::network::address::Cidr;
use serde_json::{Value, json};

fn service(name: &str, spec: Value) -> Value {
    json!({"metadata": {"name": name, "namespace": "default"}, "spec": spec})
}

fn slice(service: &str, endpoints: Value) -> Value {
    json!({
        "metadata": {
            "name": "s", "namespace": "default",
            "labels": {"kubernetes.io/service-name": service},
        },
        "ports": [{"name": "https", "port": 443, "protocol": "TCP"}, {"name": "", "port": 80}],
        "endpoints": endpoints,
    })
}

fn zone(services: Vec<Value>, slices: Vec<Value>) -> Zone {
    let range = Cidr::parse("10.244.1.0/24").ok();
    Zone::new(&DnsInputs {
        domain: "Cluster.Local.".into(),
        range,
        services,
        slices,
        settings: None,
    })
}

/// The records of a name as text; `None` if the name does not exist.
fn find(zone: &Zone, name: &str) -> Option<String> {
    let word = |data: RecordData| match data {
        RecordData::Address(address) => address.to_string(),
        RecordData::Alias(name) => format!("= {name}"),
        RecordData::Service { port, host } => format!("{host}:{port}"),
        RecordData::Pointer(name) | RecordData::Text(name) | RecordData::Server(name) => name,
    };
    match zone.find(name) {
        Lookup::Records(data) => Some(data.iter().cloned().map(word).collect::<Vec<_>>().join(" ")),
        Lookup::Missing => None,
        Lookup::OutsideZone => Some("elsewhere".into()),
    }
}

#[test]
fn the_examples_of_the_specification_hold() {
    let ports = json!([
        {"name": "https", "port": 443, "targetPort": 6443, "protocol": "TCP"},
        {"port": 80, "protocol": "UDP"},
    ]);
    let zone = zone(
        vec![
            service(
                "kubernetes",
                json!({
                    "clusterIP": "10.3.0.1",
                    "clusterIPs": ["10.3.0.1", "fd00::1"],
                    "ports": ports,
                }),
            ),
            service("headless", json!({"clusterIP": "None"})),
            service("foo", json!({"type": "ExternalName", "externalName": "WWW.example.com."})),
        ],
        vec![
            slice("headless", json!([{"addresses": ["10.3.0.100"], "hostname": "my-pet"}])),
            slice(
                "headless",
                json!([{"addresses": ["10.3.0.2"], "conditions": {"ready": true}},
                {"addresses": ["10.3.0.3"], "conditions": {"ready": false}}]),
            ),
        ],
    );
    let headless = "headless.default.svc.cluster.local";
    let table = [
        ("dns-version.cluster.local", "1.1.0"),
        ("kubernetes.default.svc.cluster.local", "10.3.0.1 fd00::1"),
        (
            "_https._tcp.kubernetes.default.svc.cluster.local",
            "kubernetes.default.svc.cluster.local:443",
        ),
        ("1.0.3.10.in-addr.arpa", "kubernetes.default.svc.cluster.local"),
        (headless, "10.3.0.2 10.3.0.100"),
        ("my-pet.headless.default.svc.cluster.local", "10.3.0.100"),
        ("10-3-0-2.headless.default.svc.cluster.local", "10.3.0.2"),
        (
            "_https._tcp.headless.default.svc.cluster.local",
            &format!("10-3-0-2.{headless}:443 my-pet.{headless}:443"),
        ),
        ("100.0.3.10.in-addr.arpa", "my-pet.headless.default.svc.cluster.local"),
        ("foo.default.svc.cluster.local", "= www.example.com"),
        ("cluster.local", "ns.dns.cluster.local"),
        ("ns.dns.cluster.local", "10.244.1.1"),
        ("10-244-1-7.any.pod.cluster.local", "10.244.1.7"),
        ("fd00--7.any.pod.cluster.local", "fd00::7"),
        // Empty non-terminals.
        ("svc.cluster.local", ""),
        ("default.svc.cluster.local", ""),
        ("_tcp.kubernetes.default.svc.cluster.local", ""),
        ("any.pod.cluster.local", ""),
        ("pod.cluster.local", ""),
        ("example.com", "elsewhere"),
        ("mycluster.local", "elsewhere"),
        ("3.0.3.10.in-addr.arpa", "elsewhere"),
    ];
    for (name, want) in table {
        assert_eq!(find(&zone, name).as_deref(), Some(want), "{name}");
    }
    let missing = [
        "kubernetes.other.svc.cluster.local",
        "10-3-0-3.headless.default.svc.cluster.local",
        "_udp.kubernetes.default.svc.cluster.local",
        "nonsense.any.pod.cluster.local",
        "a.10-244-1-7.any.pod.cluster.local",
        "x.cluster.local",
    ];
    for name in missing {
        assert_eq!(find(&zone, name), None, "{name}");
    }
}

#[test]
fn a_service_may_publish_unready_addresses_and_exists_without_endpoints() {
    let slices = || {
        vec![slice(
            "a",
            json!([{"addresses": ["10.3.0.3"], "hostname": "n-0", "conditions": {"ready": false}}]),
        )]
    };
    let spec = |publish: bool| json!({"clusterIP": "None", "publishNotReadyAddresses": publish});
    let (all, ready) = (
        zone(vec![service("a", spec(true))], slices()),
        zone(vec![service("a", spec(false))], slices()),
    );
    assert_eq!(find(&all, "n-0.a.default.svc.cluster.local").as_deref(), Some("10.3.0.3"));
    assert_eq!(find(&ready, "n-0.a.default.svc.cluster.local"), None);
    assert_eq!(find(&ready, "a.default.svc.cluster.local").as_deref(), Some(""));
}

#[test]
fn invalid_dns_names_are_left_out() {
    let long = format!("{}.x", "l".repeat(64));
    let zone = zone(
        vec![
            service("a", json!({"type": "ExternalName", "externalName": long})),
            service("b", json!({"type": "ExternalName", "externalName": "192.0.2.1"})),
            service(&"c".repeat(64), json!({"clusterIP": "10.0.0.1"})),
            json!("nonsense"),
        ],
        vec![json!({"endpoints": 7}), slice("b", json!([null]))],
    );
    assert_eq!(find(&zone, "a.default.svc.cluster.local").as_deref(), Some(""));
    assert_eq!(find(&zone, "b.default.svc.cluster.local").as_deref(), Some(""));
    assert_eq!(find(&zone, &format!("{}.default.svc.cluster.local", "c".repeat(64))), None);
}
