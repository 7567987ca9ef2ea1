//! Tests the examples of the Kubernetes DNS specification 1.1.0, and cases that it leaves open.
use super::*;
use api::pod_range::Cidr;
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
        services: crate::service_objects::service_map(&services, &slices),
        settings: None,
    })
}

/// The records of a name as text; `None` if the name does not exist.
fn find(zone: &Zone, name: &str) -> Option<String> {
    let word = |data: RecordData| match data {
        RecordData::Address(address) => address.to_string(),
        RecordData::Alias(name) => format!("= {name}"),
        RecordData::Service { .. } => panic!("`find` returns no SRV record"),
        RecordData::Pointer(name) | RecordData::Text(name) | RecordData::Server(name) => name,
    };
    let pointers = zone.pointer_records(name);
    match if pointers.is_empty() { zone.find(name) } else { Lookup::Records(pointers) } {
        Lookup::Records(data) => Some(data.into_iter().map(word).collect::<Vec<_>>().join(" ")),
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
        ("_https._tcp.kubernetes.default.svc.cluster.local", "10.3.0.1 fd00::1"),
        ("1.0.3.10.in-addr.arpa", "kubernetes.default.svc.cluster.local"),
        (headless, "10.3.0.2 10.3.0.100"),
        ("my-pet.headless.default.svc.cluster.local", "10.3.0.100"),
        ("10-3-0-2.headless.default.svc.cluster.local", "10.3.0.2"),
        ("100.0.3.10.in-addr.arpa", "my-pet.headless.default.svc.cluster.local"),
        ("foo.default.svc.cluster.local", "= www.example.com"),
        ("cluster.local", "ns.dns.cluster.local"),
        ("ns.dns.cluster.local", "10.244.1.1"),
        ("10-244-1-7.any.pod.cluster.local", "10.244.1.7"),
        ("fd00--7.any.pod.cluster.local", "fd00::7"),
        // Empty non-terminals.
        ("svc.cluster.local", ""),
        ("default.svc.cluster.local", ""),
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
        "_tcp.kubernetes.default.svc.cluster.local",
        "_https._udp.kubernetes.default.svc.cluster.local",
        "nonsense.any.pod.cluster.local",
        "a.b.c.10-244-1-7.any.pod.cluster.local",
        "x.cluster.local",
    ];
    for name in missing {
        assert_eq!(find(&zone, name), None, "{name}");
    }
}

#[test]
fn every_service_has_srv_records_and_names_for_its_ready_endpoints() {
    let ports =
        json!([{"name": "https", "port": 443}, {"name": "quic", "port": 443, "protocol": "UDP"}]);
    let endpoints =
        json!([{"addresses": ["10.3.0.2"]}, {"addresses": ["10.3.0.3"], "hostname": "n"}]);
    let unready = json!([{"addresses": ["10.3.0.4"], "conditions": {"ready": false}}]);
    let zone = zone(
        vec![
            service("front", json!({"clusterIP": "10.96.0.7", "ports": ports})),
            service("peers", json!({"clusterIP": "None"})),
            service("empty", json!({"clusterIP": "None"})),
        ],
        vec![slice("front", endpoints.clone()), slice("peers", endpoints), slice("empty", unready)],
    );
    let full = |name: &str| format!("{name}.default.svc.cluster.local");
    for (name, expected) in [
        ("front", "50 443 front"),
        ("_quic._udp.front", "100 443 front"),
        ("n.front", "50 443 n.front, 50 80 n.front"),
        ("peers", "25 443 10-3-0-2.peers, 25 80 10-3-0-2.peers, 25 443 n.peers, 25 80 n.peers"),
        ("_https._tcp.peers", "50 443 10-3-0-2.peers, 50 443 n.peers"),
        ("empty", ""),
    ] {
        let text = |data| match data {
            RecordData::Service { weight, port, host } => format!("{weight} {port} {host}"),
            other => panic!("{other:?} is not an SRV record"),
        };
        let found: Vec<_> = zone.service_records(&full(name), 0, 9).into_iter().map(text).collect();
        assert_eq!(found.join(", ").replace(&full(""), ""), expected, "{name}");
    }
    assert_eq!(find(&zone, &full("10-3-0-2.front")).as_deref(), Some("10.3.0.2"));
    assert_eq!(find(&zone, &full("empty")), None);
    let both = format!("{} {}", full("n.front"), full("n.peers"));
    assert_eq!(find(&zone, "3.0.3.10.in-addr.arpa"), Some(both));
}

#[test]
fn the_zone_grows_with_the_sum_of_ports_and_endpoints() {
    let endpoints =
        (0..500).map(|n| json!({"addresses": [format!("10.3.{}.{}", n / 256, n % 256)]}));
    let mut slice = slice("wide", endpoints.collect());
    slice["ports"] =
        (1..=500).map(|port| json!({"name": format!("p{port}"), "port": port})).collect();
    let input_bytes = slice.to_string().len();
    let zone = zone(vec![service("wide", json!({"clusterIP": "None"}))], vec![slice]);
    assert!(serde_json::to_string(&zone).expect("JSON").len() < 2 * input_bytes);
    let count = |name, limit| zone.service_records(name, 0, limit).len();
    assert_eq!(count("_p7._tcp.wide.default.svc.cluster.local", 1_000), 500);
    assert_eq!(count("wide.default.svc.cluster.local", 30), 30);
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
    assert_eq!(find(&zone, "a.default.svc.cluster.local"), None);
    assert_eq!(find(&zone, "b.default.svc.cluster.local"), None);
    assert_eq!(find(&zone, &format!("{}.default.svc.cluster.local", "c".repeat(64))), None);
}
