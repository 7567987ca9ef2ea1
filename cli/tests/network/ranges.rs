//! A cluster with its own ranges and domain, one of whose nodes moves while it runs.
use super::{Hosts, answer, tcp};
use crate::cluster::{any_kubectl, text};
use std::net::TcpStream;
use std::process::Command;
use testing::eventually;
use testing::netns::must;

const FLAGS: [&str; 5] = [
    "--cluster-cidr=172.24.0.0/20",
    "--service-cidr=172.25.8.0/24",
    "--cluster-domain=site.example",
    "--tls-san=api.site.example,192.0.2.80",
    "--election-timeout=1s",
];
const MOVED: &str = "10.201.0.99";

fn prints(hosts: &Hosts, arguments: &str, expected: &str) {
    eventually(&format!("kubectl {arguments} prints {expected}"), || {
        hosts.kubectl(arguments).filter(|printed| printed.contains(expected))
    });
}

/// Whether a pod reaches the API through its Service, with a certificate for `name`.
fn api_has_name(hosts: &Hosts, name: &str) -> bool {
    let mut command = Command::new(any_kubectl());
    command.args(["get", "--raw=/version", "--request-timeout=10s", "--tls-server-name", name]);
    command.arg("--server=https://172.25.8.1").env("KUBECONFIG", hosts.machines.config("m1"));
    hosts.in_pod("one", move || command.output()).expect("kubectl runs").status.success()
}

fn check_names(hosts: &Hosts) {
    prints(hosts, "get servicecidr kubernetes", "172.25.8.0/24");
    prints(hosts, "get service kube-dns -n kube-system", "172.25.8.10");
    hosts.kubectl("create service clusterip web --tcp=80:8080").expect("a Service");
    prints(hosts, "get service web", " 172.25.8.");
    // The search path of the pod's resolv.conf leads to the name, and the server knows the domain.
    for name in ["web", "web.default.svc.site.example."] {
        prints(hosts, &format!("exec one -- rutter hello {name}"), "one");
    }

    for name in
        ["172.25.8.1", "kubernetes.default.svc.site.example", "api.site.example", "192.0.2.80"]
    {
        eventually(name, || api_has_name(hosts, name));
    }
    assert!(!api_has_name(hosts, "10.96.0.1"));

    let issuer = "\"https://kubernetes.default.svc.site.example\"";
    prints(hosts, "get --raw /.well-known/openid-configuration", issuer);
    let token = hosts.kubectl("create token default").expect("a token");
    let review = serde_json::json!({"spec": {"token": token.trim()}});
    let path = "/apis/authentication.k8s.io/v1/tokenreviews";
    let review = hosts.ask(hyper::Method::POST, path, Some(&review)).expect("a review");
    assert_eq!(review["status"]["audiences"][0].to_string(), issuer, "{review}");
}

#[test]
fn chosen_ranges_reach_the_pods_and_a_running_node_moves() {
    let Some(mut hosts) = Hosts::founded_with(&FLAGS) else { return };
    hosts.node("n1", "n1");
    hosts.pod("one", "n1", "n1");
    hosts.node("n2", "n2");
    hosts.pod("two", "n2", "n2");
    assert!(hosts.ip("one").starts_with("172.24.0.") && hosts.ip("two").starts_with("172.24.1."));
    check_names(&hosts);

    // Pods see each other's addresses, and other machines see the node's.
    hosts.topology.run("n3", || answer("outside"));
    let sees = |from: &str, to: &str, source: &str| {
        eventually(&format!("{to} sees {from} as {source}"), || {
            hosts.in_pod(from, || tcp(to, 9000)).ok().filter(|answer| answer.1 == source)
        });
    };
    sees("two", hosts.ip("one"), hosts.ip("two"));
    sees("two", hosts.topology.address("n3"), hosts.topology.address("n2"));

    hosts.topology.change_address("n2", &format!("{MOVED}/24"));
    hosts.topology.run("n2", || must("ip route replace default dev eth0"));
    prints(&hosts, "get node n2 -o jsonpath={.status.addresses[0]}", MOVED);
    prints(&hosts, "get pod two -o jsonpath={.status.hostIP}", MOVED);
    sees("two", hosts.ip("one"), hosts.ip("two"));
    sees("one", hosts.ip("two"), hosts.ip("one"));
    sees("two", hosts.topology.address("n3"), MOVED);
    let port = "get node n2 -o jsonpath={.status.daemonEndpoints.kubeletEndpoint.Port}";
    let port = hosts.kubectl(port).expect("a port");
    hosts.topology.run("m1", || TcpStream::connect(format!("{MOVED}:{port}"))).expect("it listens");
    let routes = hosts.topology.run("n1", || Command::new("ip").arg("route").output());
    assert!(text(&routes.expect("ip runs").stdout).contains(&format!("172.24.1.0/24 via {MOVED}")));
}
