//! The contract of a Service proxy. `services.rs` runs it on each real proxy and on kube-proxy, and
//! the simulation crate on the simulated proxy.
use node::service_proxy::UnservedPort;
use node::service_proxy::table::{Host, PortTable, ServicePort, service_ports};
use serde_json::{Value, json};
use std::slice::from_ref;

pub const NODE: &str = "192.0.2.1";
pub const OUTSIDE: &str = "192.0.2.2";
const CLUSTER_IP: &str = "10.96.0.7";
const NODE_PORT: u16 = 30_080;
const HEALTH_CHECK: u16 = 31_000;
const NO_POD: [usize; 0] = [];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Client {
    /// A process of the node's machine.
    Node,
    /// Another machine, with the address `OUTSIDE`.
    Outside,
}

/// A Service and its EndpointSlice.
pub struct Objects {
    pub service: Value,
    pub slice: Value,
}

impl Objects {
    /// The table of the node `here`.
    pub fn table(&self) -> Vec<ServicePort> {
        let host = Host { address: NODE.parse().ok(), ..Host::from("here") };
        service_ports(from_ref(&self.service), from_ref(&self.slice), host)
    }

    pub fn changed(&self) -> PortTable {
        [("test/web".to_owned(), self.table())].into()
    }
}

/// Uses `apply` for the first case and each third one, and `update` for the others.
fn write(fixture: &dyn ProxyFixture, case: usize, objects: &Objects) -> Vec<UnservedPort> {
    if case.is_multiple_of(3) { fixture.apply(objects) } else { fixture.update(objects) }
}

/// A proxy on a node with the address `NODE`.
pub trait ProxyFixture {
    /// The addresses of two pods that answer on TCP port 8080.
    fn pods(&self) -> [String; 2];
    fn apply(&self, objects: &Objects) -> Vec<UnservedPort>;
    /// Passes the Service to `update`.
    fn update(&self, objects: &Objects) -> Vec<UnservedPort>;
    fn remove(&self);
    /// The indexes of the pods that answer connections to this address.
    fn reached(&self, client: Client, address: &str, port: u16) -> Vec<usize>;
    /// The result of a health check; `None` if the port is closed.
    fn healthy(&self, port: u16) -> Option<bool>;
    /// Makes a process of the machine listen on the port, or stops that process.
    fn hold_port(&mut self, port: Option<u16>);
}

/// A Service that has claimed the ports 80 and 81, was refused 82, and has just asked for 83. Only
/// its first pod is on the node.
fn objects(fixture: &dyn ProxyFixture, mut spec: Value, conditions: [&Value; 2]) -> Objects {
    let port =
        |name: u16, port| json!({"name": format!("p{name}"), "port": port, "protocol": "TCP"});
    spec["type"] = "LoadBalancer".into();
    spec["clusterIP"] = CLUSTER_IP.into();
    spec["clusterIPs"] = json!([CLUSTER_IP]);
    spec["ipFamilies"] = json!(["IPv4"]);
    spec["ports"] = (80..84).map(|number| port(number, number)).collect();
    spec["ports"][0]["nodePort"] = NODE_PORT.into();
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
        "metadata": {
            "namespace": "test", "name": "web", "labels": {"kubernetes.io/service-name": "web"},
        },
        "addressType": "IPv4",
        "ports": (80..84).map(|name| port(name, 8080)).collect::<Value>(),
        "endpoints": [endpoint(0, "here"), endpoint(1, "there")],
    });
    Objects { service, slice }
}

/// Checks the addresses of the built-in load balancer, which every proxy serves.
pub fn check(fixture: &mut dyn ProxyFixture) {
    connections_follow_the_table(fixture);
    a_process_keeps_its_port(fixture);
}

/// The userspace proxy is exempt from this part.
pub fn check_cluster_ips_and_node_ports(fixture: &dyn ProxyFixture) {
    let ready = &json!({"ready": true});
    let unready = &json!({"ready": false});
    let draining = &json!({"ready": false, "serving": true, "terminating": true});
    // The spec and the pods' conditions; then the pods behind the cluster IP and the node port.
    let cases: [(Value, _, &[usize], &[usize]); 6] = [
        (json!({}), [ready, ready], &[0, 1], &[0, 1]),
        (json!({}), [draining, ready], &[1], &[1]),
        (json!({}), [draining, unready], &[0], &[0]),
        (json!({}), [unready, unready], &[], &[]),
        (json!({"internalTrafficPolicy": "Local"}), [ready, ready], &[0], &[0, 1]),
        (json!({"externalTrafficPolicy": "Local"}), [ready, ready], &[0, 1], &[0]),
    ];
    for (case, (spec, conditions, cluster_ip, node_port)) in cases.into_iter().enumerate() {
        assert_eq!(write(fixture, case, &objects(fixture, spec.clone(), conditions)), []);
        let reached = [(Client::Node, CLUSTER_IP, 80), (Client::Outside, NODE, NODE_PORT)]
            .map(|(client, address, port)| fixture.reached(client, address, port));
        assert_eq!(reached, [cluster_ip, node_port], "{spec} {conditions:?}");
    }
}

fn connections_follow_the_table(fixture: &dyn ProxyFixture) {
    let ready = &json!({"ready": true});
    let unready = &json!({"ready": false});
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
    for (case, (spec, conditions, outside, node, healthy)) in cases.into_iter().enumerate() {
        assert_eq!(write(fixture, case, &objects(fixture, spec.clone(), conditions)), []);
        assert_eq!(
            fixture.reached(Client::Outside, NODE, 80),
            outside,
            "from outside: {spec} {conditions:?}"
        );
        assert_eq!(
            fixture.reached(Client::Node, NODE, 80),
            node,
            "from the node: {spec} {conditions:?}"
        );
        assert_eq!(fixture.healthy(HEALTH_CHECK), healthy, "{spec} {conditions:?}");
    }
    for port in [82, 83] {
        assert_eq!(
            fixture.reached(Client::Outside, NODE, port),
            NO_POD,
            "port {port} is not claimed"
        );
    }
    for _ in 0..2 {
        fixture.remove();
        assert_eq!(
            (fixture.reached(Client::Outside, NODE, 80), fixture.healthy(HEALTH_CHECK)),
            (vec![], None)
        );
    }
}

fn a_process_keeps_its_port(fixture: &mut dyn ProxyFixture) {
    let objects = objects(fixture, json!({}), [&json!({"ready": true}); 2]);
    fixture.hold_port(Some(80));
    let message = format!(
        "cannot open port 80/TCP on {NODE}: another process uses it; stop that process, or choose \
         another port"
    );
    assert_eq!(fixture.apply(&objects), [UnservedPort { service: "test/web".into(), message }]);
    assert_eq!(fixture.reached(Client::Outside, NODE, 80), NO_POD);
    assert_eq!(fixture.reached(Client::Outside, NODE, 81), [0, 1], "the other port is served");
    fixture.hold_port(None);
    assert_eq!(fixture.update(&objects), []);
    assert_eq!(fixture.reached(Client::Outside, NODE, 80), [0, 1]);
}
