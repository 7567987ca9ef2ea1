//! Tests of the Service ports that result from Services and EndpointSlices.
use super::*;
use serde_json::json;

fn service(spec: Value) -> Value {
    json!({"metadata": {"namespace": "shop", "name": "web"}, "spec": spec})
}

fn slice(ports: Value, endpoints: Value) -> Value {
    json!({
        "addressType": "IPv4", "ports": ports, "endpoints": endpoints,
        "metadata": {
            "namespace": "shop", "name": "web-1",
            "labels": {"kubernetes.io/service-name": "web"},
        },
    })
}

fn endpoint(ip: &str, node: &str, ready: bool, serving: bool, terminating: bool) -> Value {
    json!({"addresses": [ip], "nodeName": node,
        "conditions": {"ready": ready, "serving": serving, "terminating": terminating}})
}

fn shown(endpoints: &[Endpoint]) -> Vec<String> {
    endpoints.iter().map(|endpoint| format!("{}:{}", endpoint.ip, endpoint.port)).collect()
}

/// All chosen endpoints of a port, and the local ones of node `here`.
fn choice(endpoints: Value) -> (Vec<String>, Vec<String>) {
    let spec = json!({"clusterIP": "10.96.0.1", "ports": [{"port": 80}]});
    let slices = [slice(json!([{"name": "", "port": 8080, "protocol": "TCP"}]), endpoints)];
    let servers = service_ports(&[service(spec)], &slices, "here");
    (shown(&servers[0].endpoints), shown(&servers[0].local_endpoints))
}

#[test]
fn objects_with_the_headless_label_are_not_proxied() {
    let spec = json!({"clusterIP": "10.96.0.1", "ports": [{"port": 80}]});
    let slice =
        slice(json!([{"port": 8080}]), json!([endpoint("10.1.0.1", "here", true, true, false)]));
    let marked = |object: &Value| {
        let mut object = object.clone();
        object["metadata"]["labels"]["service.kubernetes.io/headless"] = "".into();
        object
    };
    let count = |service: &Value, slice: &Value| -> Vec<usize> {
        service_ports(std::slice::from_ref(service), std::slice::from_ref(slice), "here")
            .iter()
            .map(|service_port| service_port.endpoints.len())
            .collect()
    };
    let service = service(spec);
    assert_eq!(count(&service, &slice), [1]);
    assert_eq!(count(&service, &marked(&slice)), [0]);
    assert_eq!(count(&marked(&service), &slice), [0; 0]);
}

#[test]
fn terminating_endpoints_are_used_only_without_ready_ones() {
    let ready = |ip, node| endpoint(ip, node, true, true, false);
    let draining = |ip, node| endpoint(ip, node, false, true, true);
    let unready = |ip, node| endpoint(ip, node, false, false, false);
    let dying = |ip, node| endpoint(ip, node, false, false, true);
    let cases: [(Value, &[&str], &[&str]); 8] = [
        (json!([]), &[], &[]),
        (
            json!([ready("10.1.0.1", "here"), ready("10.1.0.2", "there")]),
            &["10.1.0.1:8080", "10.1.0.2:8080"],
            &["10.1.0.1:8080"],
        ),
        (
            json!([
                ready("10.1.0.1", "there"),
                draining("10.1.0.2", "here"),
                unready("10.1.0.3", "here")
            ]),
            &["10.1.0.1:8080"],
            &["10.1.0.2:8080"],
        ),
        (
            json!([draining("10.1.0.1", "there"), unready("10.1.0.2", "here")]),
            &["10.1.0.1:8080"],
            &[],
        ),
        (json!([dying("10.1.0.1", "here"), unready("10.1.0.2", "here")]), &[], &[]),
        // Without conditions and node name: ready, and not local.
        (json!([{"addresses": ["10.1.0.1"]}]), &["10.1.0.1:8080"], &[]),
        // For a duplicate address the higher preference wins.
        (
            json!([draining("10.1.0.1", "here"), ready("10.1.0.1", "here")]),
            &["10.1.0.1:8080"],
            &["10.1.0.1:8080"],
        ),
        (
            json!([
                {"addresses": ["fd00::1"]},
                {"addresses": []},
                {},
                {"addresses": ["10.1.0.1; drop"]},
            ]),
            &[],
            &[],
        ),
    ];
    for (endpoints, anywhere, here) in cases {
        let (found, local) = choice(endpoints.clone());
        assert_eq!(
            (found, local),
            (
                anywhere.iter().map(|s| (*s).to_owned()).collect(),
                here.iter().map(|s| (*s).to_owned()).collect()
            ),
            "{endpoints}"
        );
    }
}

#[test]
fn ports_are_joined_by_name_and_protocol() {
    let spec = json!({
        "clusterIP": "10.96.0.1",
        "clusterIPs": ["10.96.0.1", "fd00::1"],
        "ports": [
            {"name": "dns", "port": 53, "protocol": "UDP"},
            {"name": "dns-tcp", "port": 53},
            {"name": "lost", "port": 9},
            {"name": "stream", "port": 7, "protocol": "SCTP"},
            {"name": "nonsense", "port": 70000},
        ],
    });
    let ports = json!([
        {"name": "dns-tcp", "port": 5354, "protocol": "TCP"},
        {"name": "dns", "port": 5353, "protocol": "UDP"},
        {"name": "stream", "port": 7007, "protocol": "SCTP"},
    ]);
    let other = json!({
        "addressType": "IPv6",
        "ports": [{"name": "dns", "port": 1, "protocol": "UDP"}],
        "endpoints": [{"addresses": ["10.9.9.9"]}],
        "metadata": {"namespace": "shop", "labels": {"kubernetes.io/service-name": "web"}},
    });
    let mut elsewhere = slice(ports.clone(), json!([{"addresses": ["10.8.8.8"]}]));
    elsewhere["metadata"]["namespace"] = "other".into();
    let slices = [slice(ports, json!([{"addresses": ["10.1.0.1"]}])), other, elsewhere];
    let servers = service_ports(&[service(spec)], &slices, "here");
    let found: Vec<_> = servers
        .iter()
        .map(|service_port| {
            (
                service_port.port_name.as_str(),
                service_port.protocol.text(),
                service_port.port,
                shown(&service_port.endpoints),
            )
        })
        .collect();
    let expected = [
        ("dns", "udp", 53, vec!["10.1.0.1:5353".to_owned()]),
        ("dns-tcp", "tcp", 53, vec!["10.1.0.1:5354".to_owned()]),
        ("lost", "tcp", 9, vec![]),
        ("stream", "sctp", 7, vec!["10.1.0.1:7007".to_owned()]),
    ];
    assert_eq!(found, expected);
    assert_eq!(servers[0].cluster_addresses, [Ipv4Addr::new(10, 96, 0, 1)].into());
}

#[test]
fn services_without_a_cluster_ip_are_skipped() {
    let ports = json!([{"port": 80}]);
    for spec in [
        json!({"clusterIP": "None", "clusterIPs": ["None"], "ports": ports}),
        json!({"ports": ports}),
        json!({"clusterIP": "", "ports": ports}),
        json!({
            "type": "ExternalName", "externalName": "example.com", "clusterIP": "10.96.0.1",
            "ports": ports,
        }),
        json!({"clusterIP": "fd00::1", "ports": ports}),
        json!({"clusterIP": "10.96.0.1", "ports": "nonsense"}),
    ] {
        assert_eq!(service_ports(&[service(spec.clone())], &[], "here"), [], "{spec}");
    }
    let mut delegated = service(json!({"clusterIP": "10.96.0.1", "ports": ports}));
    delegated["metadata"]["labels"] = json!({"service.kubernetes.io/service-proxy-name": "mesh"});
    assert_eq!(service_ports(&[delegated, json!(null), json!(3)], &[json!([])], "here"), []);
}

#[test]
fn the_table_has_a_services_addresses_policies_and_affinity() {
    let spec = json!({
        "type": "LoadBalancer", "clusterIP": "10.96.0.1",
        "externalIPs": ["192.0.2.7"],
        "ports": [{"port": 80, "nodePort": 30080}],
        "sessionAffinity": "ClientIP", "internalTrafficPolicy": "Local",
        "externalTrafficPolicy": "Local",
        "loadBalancerSourceRanges": ["198.51.100.77/24", "fd00::/8", "1.2.3.4/33"],
    });
    let mut object = service(spec);
    object["status"] = json!({"loadBalancer": {"ingress": [{"ip": "192.0.2.8", "ipMode": "VIP"},
        {"ip": "192.0.2.9", "ipMode": "Proxy"}, {"hostname": "a.example"}]}});
    let service_port = service_ports(std::slice::from_ref(&object), &[], "here").remove(0);
    assert_eq!(service_port.service, "shop/web");
    assert_eq!(service_port.external_addresses, [Ipv4Addr::new(192, 0, 2, 7)].into());
    assert_eq!(service_port.balancer_addresses, [Ipv4Addr::new(192, 0, 2, 8)].into());
    assert_eq!(service_port.node_port, Some(30080));
    assert_eq!(service_port.sources, Some([(Ipv4Addr::new(198, 51, 100, 0), 24)].into()));
    assert_eq!(service_port.affinity, Some(SERVICE_AFFINITY_SECONDS));
    assert_eq!(
        (service_port.internal_policy, service_port.external_policy),
        (TrafficPolicy::Local, TrafficPolicy::Local)
    );
    object["spec"]["sessionAffinityConfig"] = json!({"clientIP": {"timeoutSeconds": 9_999_999}});
    object["spec"]["loadBalancerSourceRanges"] = json!(["10.0.0.0/8", "0.0.0.0/0"]);
    object["spec"]["type"] = "ClusterIP".into();
    let service_port = service_ports(std::slice::from_ref(&object), &[], "here").remove(0);
    assert_eq!(
        (service_port.affinity, service_port.node_port, service_port.sources),
        (Some(86_400), None, None)
    );
    assert!(service_port.balancer_addresses.is_empty());
}

#[test]
fn the_first_node_of_a_machine_opens_its_ports_for_all_its_endpoints() {
    let entry =
        |ip: &str| json!({"ip": ip, "ipMode": "Proxy", "ports": [{"port": 80, "protocol": "TCP"}]});
    let services = [json!({"metadata": {"namespace": "d", "name": "web"},
        "spec": {"type": "LoadBalancer", "clusterIP": "10.96.0.7", "externalTrafficPolicy": "Local",
            "healthCheckNodePort": 31_000, "ports": [{"port": 80, "nodePort": 30_080}]},
        "status": {"loadBalancer": {"ingress": [entry("192.0.2.1"), entry("192.0.2.2")]}}})];
    let slices = [
        json!({"metadata": {"namespace": "d", "labels": {"kubernetes.io/service-name": "web"}},
        "ports": [{"port": 8080}], "endpoints": [{"addresses": ["10.244.1.2"], "nodeName": "n2"}]}),
    ];
    let address = Ipv4Addr::new(192, 0, 2, 1);
    let opened = |node, neighbour| {
        let host =
            Host { node, address: Some(address), neighbours: &[neighbour], dns_address: None };
        let port = service_ports(&services, &slices, host).remove(0);
        (port.balancer_addresses, port.node_port, port.health_check)
    };
    assert_eq!(
        opened("n1", "n2"),
        ([address].into(), Some(30_080), Some(HealthCheck { port: 31_000, ready: 1 }))
    );
    assert_eq!(opened("n2", "n1"), (BTreeSet::new(), None, None));
}
