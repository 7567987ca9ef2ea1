//! Nodes with `--services iptables`, and with `--services external` beside stock kube-proxy.
use super::{Hosts, SERVICE, tcp};
use crate::cluster::text;
use hyper::Method;
use serde_json::{Value, json};
use std::path::Path;
use std::process::Command;
use testing::{Need, Process, eventually, require};

/// Where `tools/scripts/install` puts it, below the build output.
const KUBE_PROXY: &str = "conda/kubernetes-node-1.34/bin/kube-proxy";

/// Starts it on `n1`, with the rights of the user `system:kube-proxy`.
fn start_kube_proxy(hosts: &Hosts, program: &Path) -> Process {
    let kubeconfig = hosts.kubectl("config view --raw --flatten -o json").expect("a kubeconfig");
    let mut kubeconfig: Value = serde_json::from_str(&kubeconfig).expect("JSON");
    kubeconfig["users"][0]["user"]["as"] = "system:kube-proxy".into();
    let file = hosts.machines.home("kube-proxy.kubeconfig");
    std::fs::write(&file, kubeconfig.to_string()).expect("writes");

    let mut command = Command::new(program);
    command.args(["--hostname-override=n1", "--detect-local-mode=NodeCIDR", "--oom-score-adj=0"]);
    // The limit of conntrack belongs to the whole machine.
    command.args(["--conntrack-max-per-core=0", "--kubeconfig"]).arg(file);
    Process(hosts.topology.run("n1", move || command.spawn()).expect("kube-proxy starts"))
}

fn rules(hosts: &Hosts, host: &str, line: &str) -> String {
    let output = hosts.topology.run(host, || Command::new("sh").args(["-c", line]).output());
    text(&output.expect("sh runs").stdout)
}

#[test]
fn services_work_through_kube_proxy_and_iptables_and_a_node_can_change_its_proxy() {
    let program = testing::tool(KUBE_PROXY);
    if !require(&[Need::Tool(KUBE_PROXY)]) {
        return;
    }
    let Some(mut hosts) = Hosts::new() else { return };
    hosts.node_with("n1", "n1", &["--services=external"]);
    hosts.node_with("n2", "n2", &["--services=iptables", "--node-labels=a=b", "--provider-id=c"]);
    let _kube_proxy = start_kube_proxy(&hosts, &program);
    hosts.create_service();
    let ports = json!([{"port": 8000, "targetPort": 9000}]);
    let spec = json!({"type": "LoadBalancer", "selector": {"app": "web"}, "ports": ports});
    let balanced = json!({"metadata": {"name": "balanced"}, "spec": spec});
    let path = "/api/v1/namespaces/default/services";
    hosts.ask(Method::POST, path, Some(&balanced)).expect("a Service");
    hosts.pod("one", "n1", "n1");
    hosts.pod("two", "n2", "n2");

    hosts.await_both_endpoints();
    hosts.assert_connectivity("with other proxies", [("one", "n1"), ("two", "n2")]);
    for host in ["n1", "n2"] {
        let address = hosts.topology.address(host);
        eventually("the load balancer answers", || hosts.topology.run("m1", || tcp(address, 8000)));
    }
    assert!(
        !rules(&hosts, "n1", "nft list ruleset ip | sed -n '/rutter_services/,/^}/p'")
            .contains(SERVICE)
    );

    assert!(rules(&hosts, "n2", "iptables-save").contains(SERVICE));
    hosts.machines.kill("n2");
    hosts.machines.serve("n2", &["node", "--name", "n2"]);
    eventually("the chains of iptables are gone", || {
        !rules(&hosts, "n2", "iptables-save").contains("RU-")
    });
    hosts.await_both_endpoints();
    let id = hosts.kubectl("get nodes -l a=b -o jsonpath={.items[*].spec.providerID}");
    assert_eq!(id.as_deref(), Some("c"), "the Node keeps the flags of its first start");
}
