//! Tests the Service proxies with real requests to cluster IPs and node ports, in temporary network
//! namespaces. Without root, nft and ip only the userspace proxy is tested.

use crate::kube_proxy::KubeProxy;
use crate::test_network;
use crate::test_network::{NFTABLES, OpenProxy, TestNetwork, answers, ask_tcp, ask_udp, count};
use api::kinds::core::service::cluster_ips::{MEMBER_LOOPBACK, MEMBERS_MANAGER};
use contracts::service::{Client, Objects, ProxyFixture};
use node::runtime::{HostPort, SandboxSpec};
use node::service_proxy::table::service_ports;
use node::service_proxy::{ServiceProxy, UnservedPort};
use node_linux::service_proxy::external::External;
use node_linux::service_proxy::iptables::Iptables;
use node_linux::service_proxy::userspace::Userspace;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::io::{ErrorKind, Read as _, Write as _};
use std::net::{SocketAddr, TcpListener, TcpStream, UdpSocket};
use std::process::Command;
use std::time::Duration;
use testing::netns::must;
use testing::{Need, eventually, require};

const CLUSTER: &str = "10.96.0.10";

const IPTABLES_NFT: OpenProxy = || Box::new(Iptables::new("test", "iptables-nft"));
const IPTABLES_LEGACY: OpenProxy = || Box::new(Iptables::new("test", "iptables-legacy"));

/// Runs each function as a test of both proxies that write rules.
macro_rules! with_each_packet_filter {
    ($($test:ident),* $(,)?) => {$(
        mod $test {
            #[test]
            fn nftables() {
                super::$test(super::NFTABLES);
            }

            #[test]
            fn iptables() {
                if super::has_iptables() {
                    super::$test(super::IPTABLES_NFT);
                }
            }
        }
    )*};
}

with_each_packet_filter!(
    connections_are_spread_over_the_endpoints_and_follow_them,
    a_service_without_endpoints_rejects_at_once,
    traffic_policies_session_affinity_and_source_ranges_apply,
    udp_clients_that_keep_their_socket_follow_the_changes_that_an_agent_has_missed,
    pods_reach_a_member_on_loopback_at_its_published_address,
);

fn has_iptables() -> bool {
    require(&[Need::Program("iptables-nft"), Need::Program("iptables-legacy")])
}

fn service(name: &str, spec: Value) -> Value {
    json!({"metadata": {"namespace": "test", "name": name}, "spec": spec})
}

/// Endpoints as `(address, node)`, all ready.
fn slice(name: &str, endpoints: &[(&str, &str)]) -> Value {
    let all: Vec<_> =
        endpoints.iter().map(|(ip, node)| json!({"addresses": [ip], "nodeName": node})).collect();
    json!({
        "addressType": "IPv4", "endpoints": all,
        "ports": [
            {"name": "http", "port": 8080, "protocol": "TCP"},
            {"name": "dns", "port": 5353, "protocol": "UDP"},
        ],
        "metadata": {
            "namespace": "test", "name": name,
            "labels": {"kubernetes.io/service-name": name},
        },
    })
}

fn spec(address: &str, extra: Value) -> Value {
    let mut spec = json!({
        "type": "NodePort", "clusterIP": address,
        "ports": [
            {"name": "http", "port": 80, "nodePort": 30080},
            {"name": "dns", "port": 53, "nodePort": 30053, "protocol": "UDP"},
        ],
    });
    for (key, value) in extra.as_object().into_iter().flatten() {
        spec[key] = value.clone();
    }
    spec
}

fn connections_are_spread_over_the_endpoints_and_follow_them(proxy: OpenProxy) {
    let Some(net) = TestNetwork::open_with_proxy(3, proxy) else { return };
    let services = [service("web", spec(CLUSTER, json!({})))];
    let [one, two, three] = [0, 1, 2].map(|index| net.pod(index));
    let all = [slice("web", &[(&one, "here"), (&two, "here"), (&three, "here")])];
    net.apply(&services, &all);
    // From a pod to the cluster IP: balanced, with the source address preserved.
    let found = answers(60, || net.in_pod(0, || ask_tcp(CLUSTER, 80)));
    assert!(found.len() == 3 && found.values().all(|times| *times >= 6), "{found:?}");
    let found = answers(30, || net.in_pod(0, || ask_udp(CLUSTER, 53)));
    assert!(found.len() == 3, "{found:?}");
    let seen = net.in_pod(1, || count(40, || ask_tcp(CLUSTER, 80).map(|answer| answer.1)));
    assert!(
        seen.contains_key(&two) && seen.contains_key("10.244.201.1") && seen.len() == 2,
        "others see the pod, itself sees the gateway: {seen:?}"
    );
    // From the node itself, and from an external host through the node port.
    let found = answers(40, || net.in_node(|| ask_tcp(CLUSTER, 80)));
    assert_eq!(found.len(), 3, "{found:?}");
    let found = answers(60, || net.outside(|| ask_tcp(test_network::NODE, 30080)));
    assert!(found.len() == 3 && found.values().all(|times| *times >= 6), "{found:?}");
    let found = answers(30, || net.outside(|| ask_udp(test_network::NODE, 30053)));
    assert_eq!(found.len(), 3, "{found:?}");
    let found = answers(30, || net.in_pod(2, || ask_tcp(test_network::NODE, 30080)));
    assert_eq!(found.len(), 3, "{found:?}");
    // After an endpoint change, even existing UDP flows leave the old endpoints.
    net.apply(&services, &[slice("web", &[(&two, "here")])]);
    let socket = net.in_pod(0, || test_network::udp(CLUSTER, 53));
    assert_eq!(test_network::again(&socket).map(|answer| answer.0), Ok("pod-1".into()));
    let mut draining = slice("web", &[(&two, "here"), (&three, "here")]);
    draining["endpoints"][0]["conditions"] =
        json!({"ready": false, "serving": true, "terminating": true});
    net.apply(&services, &[draining.clone()]);
    assert_eq!(
        answers(20, || net.in_pod(0, || ask_tcp(CLUSTER, 80))).into_keys().collect::<Vec<_>>(),
        ["pod-2"]
    );
    assert_eq!(test_network::again(&socket).map(|answer| answer.0), Ok("pod-2".into()));
    // Without ready endpoints, the terminating one still serves.
    draining["endpoints"][1]["conditions"] = json!({"ready": false, "serving": false});
    net.apply(&services, &[draining]);
    assert_eq!(
        answers(10, || net.outside(|| ask_tcp(test_network::NODE, 30080)))
            .into_keys()
            .collect::<Vec<_>>(),
        ["pod-1"]
    );
}

fn a_service_without_endpoints_rejects_at_once(proxy: OpenProxy) {
    let Some(net) = TestNetwork::open_with_proxy(1, proxy) else { return };
    let one = net.pod(0);
    let services = [service("web", spec(CLUSTER, json!({"externalIPs": ["192.0.2.77"]})))];
    net.apply(&services, &[]);
    let refused = |what: &str, answer: Result<(String, String), String>| {
        assert_eq!(answer, Err("refused".into()), "{what}")
    };
    refused("tcp from a pod", net.in_pod(0, || ask_tcp(CLUSTER, 80)));
    refused("tcp from the node", net.in_node(|| ask_tcp(CLUSTER, 80)));
    refused("tcp from outside", net.outside(|| ask_tcp(test_network::NODE, 30080)));
    refused("udp from a pod", net.in_pod(0, || ask_udp(CLUSTER, 53)));
    refused("udp from the node", net.in_node(|| ask_udp(CLUSTER, 53)));
    refused("udp from outside", net.outside(|| ask_udp(test_network::NODE, 30053)));
    // Last: with iptables it causes an ICMP redirect, after which the kernel limits ICMP errors.
    refused("tcp to an external address", net.outside(|| ask_tcp("192.0.2.77", 80)));
    net.apply(&services, &[slice("web", &[(&one, "here")])]);
    assert!(net.in_pod(0, || ask_tcp(CLUSTER, 80)).is_ok(), "a pod reaches itself");
    assert!(net.in_pod(0, || ask_udp(CLUSTER, 53)).is_ok(), "a pod reaches itself");
    assert!(net.outside(|| ask_tcp("192.0.2.77", 80)).is_ok());
    refused("a port that the service has not", net.in_pod(0, || ask_tcp(CLUSTER, 81)));
    net.apply(&[], &[]);
    assert!(net.outside(|| ask_tcp(test_network::NODE, 30080)).is_err());
}

fn traffic_policies_session_affinity_and_source_ranges_apply(proxy: OpenProxy) {
    let Some(net) = TestNetwork::open_with_proxy(3, proxy) else { return };
    let [one, two, three] = [0, 1, 2].map(|index| net.pod(index));
    let local = service("web", spec(CLUSTER, json!({"externalTrafficPolicy": "Local"})));
    net.apply(std::slice::from_ref(&local), &[slice("web", &[(&one, "here"), (&two, "there")])]);
    let found = net.outside(|| count(20, || ask_tcp(test_network::NODE, 30080)));
    let expected = BTreeMap::from([(("pod-0".to_owned(), test_network::EXTERNAL.to_owned()), 20)]);
    assert_eq!(found, expected, "only the one here, and it sees who asks");
    assert_eq!(answers(30, || net.in_node(|| ask_tcp(test_network::NODE, 30080))).len(), 2);
    assert_eq!(answers(30, || net.in_pod(2, || ask_tcp(test_network::NODE, 30080))).len(), 2);
    net.apply(&[local], &[slice("web", &[(&two, "there")])]);
    assert_eq!(net.outside(|| ask_tcp(test_network::NODE, 30080)), Err("silence".into()));
    // A client stays with its endpoint until that is removed, even when others are added.
    let sticky = [service("web", spec(CLUSTER, json!({"sessionAffinity": "ClientIP"})))];
    net.apply(&sticky, &[slice("web", &[(&one, "here"), (&two, "here")])]);
    let first = answers(20, || net.in_pod(2, || ask_tcp(CLUSTER, 80)));
    assert_eq!(first.len(), 1, "{first:?}");
    net.apply(&sticky, &[slice("web", &[(&one, "here"), (&two, "here"), (&three, "here")])]);
    assert_eq!(answers(20, || net.in_pod(2, || ask_tcp(CLUSTER, 80))), first);
    let other = if first.contains_key("pod-0") { (&two, "pod-1") } else { (&one, "pod-0") };
    net.apply(&sticky, &[slice("web", &[(other.0, "here")])]);
    assert_eq!(
        answers(20, || net.in_pod(2, || ask_tcp(CLUSTER, 80))).into_keys().collect::<Vec<_>>(),
        [other.1]
    );
    // A load balancer address, first open to all and then restricted to other sources.
    let balanced = |ranges: Value| {
        let extra = json!({"type": "LoadBalancer", "loadBalancerSourceRanges": ranges});
        let mut service = service("web", spec(CLUSTER, extra));
        service["status"] = json!({"loadBalancer": {"ingress": [{"ip": "192.0.2.88"}]}});
        [service]
    };
    let slices = [slice("web", &[(&one, "here")])];
    for (ranges, open) in
        [(json!([]), true), (json!(["198.51.100.0/24"]), false), (json!(["192.0.2.200/24"]), true)]
    {
        net.apply(&balanced(ranges.clone()), &slices);
        assert_eq!(net.outside(|| ask_tcp("192.0.2.88", 80)).is_ok(), open, "{ranges}");
    }
}

#[test]
fn deleted_rules_are_restored_and_removal_leaves_none() {
    let Some(net) = TestNetwork::open(2) else { return };
    let [one, two] = [0, 1].map(|index| net.pod(index));
    let services = [service("web", spec(CLUSTER, json!({})))];
    net.apply(&services, &[slice("web", &[(&one, "here")])]);
    net.nft(&["flush", "ruleset"]);
    net.apply(&services, &[slice("web", &[(&two, "here")])]);
    assert_eq!(
        answers(10, || net.in_node(|| ask_tcp(CLUSTER, 80))).into_keys().collect::<Vec<_>>(),
        ["pod-1"]
    );
    // Pods on one bridge reach each other even if bridged traffic bypasses netfilter.
    net.hide_bridge();
    net.apply(&services, &[slice("web", &[(&one, "here"), (&two, "here")])]);
    let found = answers(30, || net.in_pod(0, || ask_tcp(CLUSTER, 80)));
    assert_eq!(found.len(), 2, "{found:?}");
    // Enough endpoints to switch from rules to a map, and back.
    let crowd: Vec<String> = (100..140).map(|last| format!("10.244.201.{last}")).collect();
    let crowd: Vec<(&str, &str)> =
        crowd.iter().map(|ip| (ip.as_str(), "here")).chain([(one.as_str(), "here")]).collect();
    net.apply(&services, &[slice("web", &crowd)]);
    assert!(net.nft(&["list", "ruleset"]).contains("numgen random mod 41 map {"));
    net.apply(&services, &[slice("web", &[(&two, "here")])]);
    assert_eq!(
        answers(5, || net.in_node(|| ask_tcp(CLUSTER, 80))).into_keys().collect::<Vec<_>>(),
        ["pod-1"]
    );
    // Many services in one transaction, then one change.
    let many: Vec<_> = (0..300)
        .map(|n| {
            let mut service = service(
                &format!("s{n}"),
                spec(
                    &format!("10.96.{}.{}", 1 + n / 200, n % 200 + 1),
                    json!({"type": "ClusterIP"}),
                ),
            );
            service["metadata"]["name"] = format!("s{n}").into();
            service
        })
        .collect();
    let mut slices: Vec<_> = (0..300).map(|n| slice(&format!("s{n}"), &[(&one, "here")])).collect();
    net.apply(&many, &slices);
    // A change that fails would replace the table, and with it this chain.
    net.nft(&["add chain ip rutter_services_test witness"]);
    for endpoints in [&crowd[..], &[], &[(two.as_str(), "here")]] {
        slices[7] = slice("s7", endpoints);
        net.apply(&many, &slices);
    }
    net.restore();
    assert!(net.nft(&["list", "chains"]).contains("witness"));
    assert_eq!(
        net.in_pod(0, || ask_tcp("10.96.1.8", 80)).map(|answer| answer.0),
        Ok("pod-1".into())
    );
    assert_eq!(
        net.in_pod(1, || ask_tcp("10.96.2.50", 80)).map(|answer| answer.0),
        Ok("pod-0".into())
    );
    assert!(net.nft(&["list", "tables"]).contains("rutter_services_test"));
    net.remove();
    assert!(!net.nft(&["list", "tables"]).contains("rutter_services"));
    net.remove();
    assert!(net.outside(|| ask_tcp(test_network::NODE, 30080)).is_err());
}

#[test]
fn host_ports_are_open_on_their_own_address_only() {
    let Some(mut net) = TestNetwork::open(0) else { return };
    let ports = |address: &str, protocol: &str, container| {
        let port = HostPort {
            host: 54_323,
            container,
            protocol: protocol.into(),
            address: address.into(),
        };
        SandboxSpec { ports: vec![port], ..SandboxSpec::default() }
    };
    net.start(&ports("127.0.0.1", "tcp", 8080));
    net.start(&ports(test_network::NODE, "tcp", 8080));
    net.start(&ports(test_network::NODE, "udp", 5353));
    let name = |answer: test_network::Answer| answer.map(|answer| answer.0);
    assert_eq!(name(net.in_node(|| ask_tcp("127.0.0.1", 54_323))), Ok("pod-0".into()));
    assert_eq!(name(net.in_node(|| ask_tcp(test_network::NODE, 54_323))), Ok("pod-1".into()));
    assert_eq!(
        net.outside(|| ask_tcp(test_network::NODE, 54_323)),
        Ok(("pod-1".into(), test_network::EXTERNAL.into()))
    );
    assert_eq!(name(net.in_pod(0, || ask_tcp(test_network::NODE, 54_323))), Ok("pod-1".into()));
    assert_eq!(
        name(net.in_pod(1, || ask_tcp(test_network::NODE, 54_323))),
        Ok("pod-1".into()),
        "a pod reaches itself"
    );
    assert_eq!(name(net.in_node(|| ask_udp(test_network::NODE, 54_323))), Ok("pod-2".into()));
    let same_port = json!({
        "clusterIP": CLUSTER,
        "externalIPs": [test_network::NODE],
        "ports": [{"name": "http", "port": 54_323}],
    });
    net.apply(&[service("web", same_port)], &[slice("web", &[(&net.pod(0), "here")])]);
    assert_eq!(
        name(net.outside(|| ask_tcp(test_network::NODE, 54_323))),
        Ok("pod-1".into()),
        "no Service takes it"
    );
    // A reload of the host's nftables rules deletes all tables.
    net.apply(
        &[service("web", spec(CLUSTER, json!({})))],
        &[slice("web", &[(&net.pod(1), "here")])],
    );
    net.nft(&["flush", "ruleset"]);
    assert!(
        net.outside(|| ask_tcp(test_network::NODE, 54_323)).is_err()
            && net.in_pod(0, || ask_tcp(CLUSTER, 80)).is_err()
    );
    net.restore();
    assert_eq!(name(net.outside(|| ask_tcp(test_network::NODE, 54_323))), Ok("pod-1".into()));
    assert_eq!(name(net.in_pod(0, || ask_tcp(CLUSTER, 80))), Ok("pod-1".into()));
    for index in 0..3 {
        net.stop(index);
    }
    assert_eq!(net.in_node(|| ask_tcp("127.0.0.1", 54_323)), Err("refused".into()));
    assert!(!net.nft(&["list", "ruleset"]).contains("54323"));
    net.start(&ports("", "tcp", 8080));
    for address in ["127.0.0.1", test_network::NODE] {
        assert_eq!(
            name(net.in_node(|| ask_tcp(address, 54_323))),
            Ok("pod-3".into()),
            "no address means all"
        );
    }
}

/// The name of the server that answers on an existing socket.
fn server_of(socket: &UdpSocket) -> Option<String> {
    // A datagram that was sent to provoke an entry may have left an error or a response.
    socket.set_nonblocking(true).expect("a socket");
    while !socket.recv(&mut [0; 64]).is_err_and(|error| error.kind() == ErrorKind::WouldBlock) {}
    socket.set_nonblocking(false).expect("a socket");
    test_network::again(socket).ok().map(|answer| answer.0)
}

#[test]
fn udp_clients_that_keep_their_socket_follow_a_host_port() {
    let Some(mut net) = TestNetwork::open(0) else { return };
    let port =
        HostPort { host: 5353, container: 5353, protocol: "udp".into(), address: String::new() };
    let spec = SandboxSpec { ports: vec![port], ..SandboxSpec::default() };
    net.start(&SandboxSpec::default());
    net.in_node(|| test_network::listen("node"));
    let connect = || test_network::udp(test_network::NODE, 5353);
    let sockets = [net.outside(connect), net.in_node(connect), net.in_pod(0, connect)];
    let reach = |name: &str| {
        // The node answers a pod from the bridge's address, which that socket does not accept.
        for socket in &sockets[..if name == "node" { 2 } else { 3 }] {
            assert_eq!(server_of(socket).as_deref(), Some(name), "{socket:?}");
        }
    };
    reach("node");
    net.start(&spec);
    reach("pod-1");
    net.stop(1);
    reach("node");
    net.start(&spec);
    reach("pod-2");

    // Another table keeps conntrack active while the rules are missing.
    net.nft(&[
        "flush ruleset; table ip t { chain c { type filter hook input priority 0; ct state \
        new; }; }",
    ]);
    let late = net.outside(connect);
    assert_eq!(server_of(&late).as_deref(), Some("node"));
    net.restart_agent();
    net.restore();
    assert_eq!(server_of(&late).as_deref(), Some("pod-2"));
}

fn udp_clients_that_keep_their_socket_follow_the_changes_that_an_agent_has_missed(
    proxy: OpenProxy,
) {
    let Some(mut net) = TestNetwork::open_with_proxy(3, proxy) else { return };
    net.outside(|| test_network::listen("outside"));
    let ports = json!([{"name": "dns", "port": 5353, "nodePort": 30053, "protocol": "UDP"}]);
    let extra = json!({"ports": ports, "externalIPs": [test_network::EXTERNAL]});
    let services = [service("web", spec(CLUSTER, extra))];
    let to = |net: &TestNetwork, pod: usize| [slice("web", &[(&net.pod(pod), "here")])];
    let sockets = [
        net.in_pod(0, || test_network::udp(CLUSTER, 5353)),
        net.outside(|| test_network::udp(test_network::NODE, 30053)),
        net.in_node(|| test_network::udp(test_network::EXTERNAL, 5353)),
    ];
    let reach = |name: &str| {
        for socket in &sockets {
            assert_eq!(server_of(socket).as_deref(), Some(name), "{socket:?}");
        }
    };
    // These flows are older than the Service.
    for socket in &sockets {
        socket.send(b"early").expect("sends");
    }
    assert!(sockets[2].recv(&mut [0; 64]).is_ok());
    net.apply(&services, &to(&net, 1));
    reach("pod-1");

    net.restart_agent();
    net.apply(&services, &to(&net, 2));
    reach("pod-2");

    net.restart_agent();
    net.apply(&[], &[]);
    assert_eq!(server_of(&sockets[1]), None);
    assert_eq!(server_of(&sockets[2]).as_deref(), Some("outside"));
}

fn pods_reach_a_member_on_loopback_at_its_published_address(proxy: OpenProxy) {
    let Some(net) = TestNetwork::open_with_proxy(1, proxy) else { return };
    let port = net.in_node(|| listener("member 127.0.0.1"));
    let slice = json!({
        "metadata": {
            "namespace": "default",
            "labels": {
                "kubernetes.io/service-name": "kubernetes",
                (MEMBERS_MANAGER.0): MEMBERS_MANAGER.1,
            },
        },
        "ports": [{"port": port}],
        "endpoints": [{"addresses": [MEMBER_LOOPBACK]}],
    });
    net.apply(&[], &[slice]);
    let ask = || ask_tcp(&MEMBER_LOOPBACK.to_string(), port).map(|answer| answer.0);
    assert_eq!([net.in_pod(0, ask), net.in_node(ask)], [Ok("member".into()), Ok("member".into())]);
}

/// Answers every connection with its name; ends with the test.
fn listener(name: &'static str) -> u16 {
    let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
    let port = listener.local_addr().expect("an address").port();
    test_network::thread(move || {
        for stream in listener.incoming().flatten() {
            let mut stream = stream;
            let _ = stream.write_all(name.as_bytes());
        }
    });
    port
}

fn greeting(port: u16) -> Result<String, String> {
    let address = SocketAddr::from(([127, 0, 0, 1], port));
    let mut stream = TcpStream::connect_timeout(&address, Duration::from_secs(2))
        .map_err(|error| error.to_string())?;
    let mut text = String::new();
    stream.read_to_string(&mut text).map_err(|error| error.to_string())?;
    Ok(text)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_userspace_proxy_forwards_node_ports_in_round_robin_order() {
    let services = Userspace::new();
    let free = TcpListener::bind("127.0.0.1:0")
        .and_then(|listener| listener.local_addr())
        .expect("a port")
        .port();
    let object = service(
        "web",
        json!({
            "type": "NodePort", "clusterIP": CLUSTER,
            "ports": [{"port": 80, "nodePort": free}],
        }),
    );
    let through = |ports: &[u16]| {
        let slices = ports.iter().map(|port| {
            json!({
                "addressType": "IPv4",
                "ports": [{"port": port}],
                "endpoints": [{"addresses": ["127.0.0.1"]}],
                "metadata": {"namespace": "test", "labels": {"kubernetes.io/service-name": "web"}},
            })
        });
        slices.collect::<Vec<_>>()
    };
    let ask = || async move { rt::blocking("ask", move || greeting(free)).await.expect("asks") };
    let ports = [listener("a"), listener("b")];
    let objects = [object];
    services.apply(&service_ports(&objects, &through(&ports), "here")).await.expect("applies");
    let mut found = BTreeMap::new();
    for _ in 0..10 {
        *found.entry(ask().await.expect("an answer")).or_insert(0) += 1;
    }
    assert_eq!(found, BTreeMap::from([("a".to_owned(), 5), ("b".to_owned(), 5)]));
    // An unreachable endpoint is skipped.
    let silent = TcpListener::bind("127.0.0.1:0")
        .and_then(|listener| listener.local_addr())
        .expect("a port")
        .port();
    services
        .apply(&service_ports(&objects, &through(&[silent, ports[1]]), "here"))
        .await
        .expect("applies");
    for _ in 0..4 {
        assert_eq!(ask().await, Ok("b".into()));
    }
    services.apply(&service_ports(&objects, &[], "here")).await.expect("applies");
    assert!(ask().await.is_err(), "nobody behind it: refused");
    services.apply(&service_ports(&objects, &through(&ports), "here")).await.expect("applies");
    assert!(ask().await.is_ok());
    services.remove().await.expect("removes");
    assert!(ask().await.is_err());
    let taken = TcpListener::bind(("127.0.0.1", free)).expect("the port is free again");
    let unserved =
        services.apply(&service_ports(&objects, &through(&ports), "here")).await.expect("applies");
    assert!(unserved[0].message.contains(&free.to_string()), "{unserved:?}");
    drop(taken);
}

/// A real proxy on the node of a test network.
struct RealProxy {
    proxy: Box<dyn ServiceProxy>,
    kube_proxy: Option<KubeProxy>,
    /// Its threads are in the node's network namespace.
    runtime: tokio::runtime::Runtime,
    net: TestNetwork,
    process: Option<TcpListener>,
}

impl ProxyFixture for RealProxy {
    fn pods(&self) -> [String; 2] {
        [0, 1].map(|index| self.net.pod(index))
    }

    fn apply(&self, objects: &Objects) -> Vec<UnservedPort> {
        self.update_kube_proxy(Some(objects));
        let table = objects.table();
        self.net.in_node(|| self.runtime.block_on(self.proxy.apply(&table))).expect("applies")
    }

    fn update(&self, objects: &Objects) -> Vec<UnservedPort> {
        self.update_kube_proxy(Some(objects));
        let changed = objects.changed();
        self.net.in_node(|| self.runtime.block_on(self.proxy.update(&changed))).expect("updates")
    }

    fn remove(&self) {
        self.update_kube_proxy(None);
        self.net.in_node(|| self.runtime.block_on(self.proxy.remove())).expect("removes");
    }

    fn reached(&self, client: Client, address: &str, port: u16) -> Vec<usize> {
        let ask = || -> Vec<String> {
            (0..30).map_while(|_| Some(ask_tcp(address, port).ok()?.0)).collect()
        };
        let names =
            if client == Client::Outside { self.net.outside(ask) } else { self.net.in_node(ask) };
        assert!(names.is_empty() || names.len() == 30, "only some connections succeed: {names:?}");
        (0..2).filter(|index| names.contains(&format!("pod-{index}"))).collect()
    }

    fn healthy(&self, port: u16) -> Option<bool> {
        let mut stream =
            self.net.outside(|| TcpStream::connect((test_network::NODE, port))).ok()?;
        let request = b"GET /healthz HTTP/1.1\r\nhost: node\r\nconnection: close\r\n\r\n";
        stream.write_all(request).expect("sends");
        let response = std::io::read_to_string(stream).expect("a response");
        let healthy = !response.replace(' ', "").contains(r#""localEndpoints":0"#);
        assert!(
            response.starts_with(if healthy { "HTTP/1.1 200" } else { "HTTP/1.1 503" }),
            "{response}"
        );
        Some(healthy)
    }

    fn hold_port(&mut self, port: Option<u16>) {
        self.process = port.map(|port| {
            self.net.in_node(|| TcpListener::bind(("0.0.0.0", port))).expect("a free port")
        });
    }
}

impl RealProxy {
    fn open(proxy: Box<dyn ServiceProxy>) -> Option<Self> {
        let net = TestNetwork::open(2)?;
        assert_eq!(
            (contracts::service::NODE, contracts::service::OUTSIDE),
            (test_network::NODE, test_network::EXTERNAL)
        );
        let runtime = net.in_node(tokio::runtime::Runtime::new).expect("a runtime");
        Some(Self { proxy, kube_proxy: None, runtime, net, process: None })
    }

    fn check_contract(mut self) {
        contracts::service::check(&mut self);
        contracts::service::check_cluster_ips_and_node_ports(&self);
    }

    /// Returns when kube-proxy, if there is one, serves exactly these objects.
    fn update_kube_proxy(&self, objects: Option<&Objects>) {
        if let Some(kube_proxy) = &self.kube_proxy {
            let port = kube_proxy.update(objects);
            eventually("the proxy is healthy", || self.healthy(port) == Some(true));
        }
    }
}

#[test]
fn the_nftables_proxy_passes_the_contract() {
    let Some(proxy) = RealProxy::open(NFTABLES()) else { return };
    proxy.check_contract();
}

#[test]
fn the_iptables_proxy_passes_the_contract_with_both_back_ends() {
    if has_iptables() {
        for open in [IPTABLES_NFT, IPTABLES_LEGACY] {
            let Some(proxy) = RealProxy::open(open()) else { return };
            proxy.check_contract();
        }
    }
}

#[test]
fn the_userspace_proxy_passes_the_contract() {
    let Some(mut proxy) = RealProxy::open(Box::new(Userspace::new())) else { return };
    contracts::service::check(&mut proxy);
}

#[test]
fn the_external_proxy_passes_the_contract_with_kube_proxy() {
    let Some(mut proxy) = RealProxy::open(Box::new(External::new("test"))) else { return };
    let Some(kube_proxy) = proxy.net.in_node(KubeProxy::start) else { return };
    proxy.kube_proxy = Some(kube_proxy);
    proxy.check_contract();
}

#[test]
fn iptables_chains_are_restored_and_removed_without_touching_other_rules() {
    if !has_iptables() {
        return;
    }
    for (open, program) in [(IPTABLES_NFT, "iptables-nft"), (IPTABLES_LEGACY, "iptables-legacy")] {
        let Some(mut net) = TestNetwork::open_with_proxy(2, open) else { return };
        let saved = |net: &TestNetwork| {
            let output = net.in_node(|| Command::new(format!("{program}-save")).output());
            String::from_utf8(output.expect("it runs").stdout).expect("text")
        };
        let ports = json!([{"name": "http", "port": 80}, {"port": 9, "protocol": "SCTP"}]);
        let spec = spec(CLUSTER, json!({"ports": ports, "sessionAffinity": "ClientIP"}));
        let services = [service("web", spec)];
        let reached = |net: &TestNetwork| net.in_pod(0, || ask_tcp(CLUSTER, 80)).map(|seen| seen.0);
        net.apply(&services, &[slice("web", &[(&net.pod(0), "here")])]);
        net.in_node(|| must(&format!("{program} -t nat -F")));
        net.in_node(|| must(&format!("{program} -t nat -A OUTPUT -d 198.51.100.7 -j ACCEPT")));
        net.restore();
        assert_eq!(reached(&net), Ok("pod-0".into()), "{program}");

        // Pods on one bridge reach each other even if bridged traffic bypasses netfilter.
        net.hide_bridge();
        net.restart_agent();
        net.apply(&services, &[slice("web", &[(&net.pod(1), "here")])]);
        assert_eq!(reached(&net), Ok("pod-1".into()), "{program}");
        let rules = saved(&net);
        let counts = ["-j DNAT", "-A PREROUTING"].map(|rule| rules.matches(rule).count());
        assert_eq!(counts, [1, 1], "{rules}");

        net.remove();
        let rules = saved(&net);
        assert!(!rules.contains("RU-") && rules.contains("198.51.100.7"), "{rules}");
    }
}
