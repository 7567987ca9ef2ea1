//! The contract of a Service proxy. `services.rs` runs it on nftables and on the userspace proxy,
//! and the simulation crate on the simulated proxy. It uses load balancer addresses, which every
//! implementation serves.
use node::service_proxy::UnservedPort;
use node::service_proxy::table::{Host, ServicePort, service_ports};
use serde_json::{Value, json};

pub(crate) const NODE: &str = "192.0.2.1";
pub(crate) const OUTSIDE: &str = "192.0.2.2";
const HEALTH_CHECK: u16 = 31_000;
const NO_POD: [usize; 0] = [];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Client {
    /// A process of the node's machine.
    Node,
    /// Another machine, with the address `OUTSIDE`.
    Outside,
}

/// A proxy on a node with the address `NODE`.
pub(crate) trait ProxyFixture {
    /// The addresses of two pods that answer on TCP port 8080.
    fn pods(&self) -> [String; 2];
    fn apply(&self, table: &[ServicePort]) -> Vec<UnservedPort>;
    fn remove(&self);
    /// The indexes of the pods that answer connections to this port of the node.
    fn reached(&self, client: Client, port: u16) -> Vec<usize>;
    /// The result of a health check; `None` if the port is closed.
    fn healthy(&self, port: u16) -> Option<bool>;
    /// Makes a process of the machine listen on the port, or stops that process.
    fn hold_port(&mut self, port: Option<u16>);
}

/// A Service that has claimed the ports 80 and 81, was refused 82, and has just asked for 83. Only
/// its first pod is on the node.
fn table(fixture: &dyn ProxyFixture, mut spec: Value, conditions: [&Value; 2]) -> Vec<ServicePort> {
    spec["type"] = "LoadBalancer".into();
    spec["clusterIP"] = "10.96.0.7".into();
    spec["ports"] = (80..84).map(|port| json!({"port": port})).collect();
    let claimed =
        json!([{"port": 80}, {"port": 81}, {"port": 82, "error": "rutter.dev/PortUnavailable"}]);
    let service = json!({
        "metadata": {"namespace": "test", "name": "web"},
        "spec": spec,
        "status": {
            "loadBalancer": {"ingress": [{"ip": NODE, "ipMode": "Proxy", "ports": claimed}]}
        },
    });
    let pods = fixture.pods();
    let endpoint = |index: usize, node| {
        json!({
            "addresses": [pods[index]],
            "nodeName": node, "conditions": conditions[index],
        })
    };
    let slice = json!({
        "metadata": {"namespace": "test", "labels": {"kubernetes.io/service-name": "web"}},
        "ports": [{"port": 8080}],
        "endpoints": [endpoint(0, "here"), endpoint(1, "there")],
    });
    service_ports(&[service], &[slice], Host { address: NODE.parse().ok(), ..Host::from("here") })
}

pub(crate) fn check(fixture: &mut dyn ProxyFixture) {
    connections_follow_the_table(fixture);
    a_process_keeps_its_port(fixture);
}

fn connections_follow_the_table(fixture: &dyn ProxyFixture) {
    let (ready, unready) = (&json!({"ready": true}), &json!({"ready": false}));
    let draining = &json!({"ready": false, "serving": true, "terminating": true});
    let cluster = &json!({});
    let local = &json!({"externalTrafficPolicy": "Local", "healthCheckNodePort": HEALTH_CHECK});
    let only = |address: &str| json!({"loadBalancerSourceRanges": [format!("{address}/32")]});
    // The spec and the pods' conditions; then the pods that are reached from outside and from the
    // node, and the health.
    let cases: [(&Value, _, &[usize], &[usize], _); 9] = [
        (cluster, [ready, ready], &[0, 1], &[0, 1], None),
        (cluster, [unready, ready], &[1], &[1], None),
        (cluster, [draining, ready], &[1], &[1], None),
        (cluster, [draining, unready], &[0], &[0], None),
        (cluster, [unready, unready], &[], &[], None),
        (local, [unready, ready], &[], &[1], Some(false)),
        (&only(NODE), [ready, ready], &[], &[0, 1], None),
        (local, [draining, ready], &[0], &[1], Some(false)),
        (local, [ready, ready], &[0], &[0, 1], Some(true)),
    ];
    for (spec, conditions, outside, node, healthy) in cases {
        assert_eq!(fixture.apply(&table(fixture, spec.clone(), conditions)), []);
        assert_eq!(
            fixture.reached(Client::Outside, 80),
            outside,
            "from outside: {spec} {conditions:?}"
        );
        assert_eq!(fixture.reached(Client::Node, 80), node, "from the node: {spec} {conditions:?}");
        assert_eq!(fixture.healthy(HEALTH_CHECK), healthy, "{spec} {conditions:?}");
    }
    for port in [82, 83] {
        assert_eq!(fixture.reached(Client::Outside, port), NO_POD, "port {port} is not claimed");
    }
    for _ in 0..2 {
        fixture.remove();
        assert_eq!(
            (fixture.reached(Client::Outside, 80), fixture.healthy(HEALTH_CHECK)),
            (vec![], None)
        );
    }
}

fn a_process_keeps_its_port(fixture: &mut dyn ProxyFixture) {
    let table = table(fixture, json!({}), [&json!({"ready": true}); 2]);
    fixture.hold_port(Some(80));
    let message = format!(
        "cannot open port 80/TCP on {NODE}: another process uses it; stop that process, or choose \
         another port"
    );
    assert_eq!(fixture.apply(&table), [UnservedPort { service: "test/web".into(), message }]);
    assert_eq!(fixture.reached(Client::Outside, 80), NO_POD);
    assert_eq!(fixture.reached(Client::Outside, 81), [0, 1], "the other port is served");
    fixture.hold_port(None);
    assert_eq!(fixture.apply(&table), []);
    assert_eq!(fixture.reached(Client::Outside, 80), [0, 1]);
}
