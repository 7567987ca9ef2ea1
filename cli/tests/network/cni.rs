//! Nodes with `--network cni`, whose plug-ins a DaemonSet installs.
use super::{Hosts, PODS, tcp, udp};
use hyper::Method;
use serde_json::{Value, json};
use std::path::PathBuf;
use testing::{Need, eventually, require};

const BUSYBOX: &str = "/bin/busybox";

/// Calls the plug-in that has the name of its node's file `delegate`. If the file `kill` names this
/// moment, it kills the agent.
const PLUGIN: &str = r#"#!/bin/sh
cd "${0%/*}"
moment() { if [ "$(cat kill)" = "$1 $CNI_COMMAND" ]; then : >kill; kill -9 $PPID; fi; }
[ -e broken ] && echo '{"code": 11, "msg": "my daemon is down"}' && exit 1
moment before
result=$("/usr/lib/cni/$(cat delegate)") || { echo "$result"; exit 1; }
moment after
echo "$result"
"#;

fn cni_dir(hosts: &Hosts, host: &str) -> PathBuf {
    hosts.machines.home("cni").join(host)
}

/// Copies the plug-in and its configuration to each node, as flannel's DaemonSet does.
fn installer(hosts: &Hosts) -> Value {
    let ipam = json!({"type": "host-local", "dataDir": "ipam", "routes": [{"dst": "0.0.0.0/0"}]});
    let plugins = json!([
        {
            "type": "installed", "isGateway": true, "hairpinMode": true, "mtu": 1450,
            "ipam": ipam, "capabilities": {"ipRanges": true},
        },
        {"type": "portmap", "capabilities": {"portMappings": true}},
    ]);
    let configuration = json!({"cniVersion": "1.0.0", "name": "test", "plugins": plugins});
    let script = r#"cd /cni/$NODE_NAME; echo "$PLUGIN" >installed; /busybox chmod +x installed
        echo "$CONFIGURATION" >new; /busybox mv new 10-test.conflist; exec /busybox sleep 1000"#;
    let container = json!({
        "name": "c", "image": "rutter.dev/hello",
        "command": ["/busybox", "sh", "-c", script],
        "securityContext": {"runAsUser": 0},
        "env": [
            {"name": "PLUGIN", "value": PLUGIN.replace('$', "$$")},
            {"name": "CONFIGURATION", "value": configuration.to_string()},
        ],
        "volumeMounts": [
            {"name": "cni", "mountPath": "/cni"}, {"name": "busybox", "mountPath": "/busybox"},
        ],
    });
    let volumes = json!([
        {"name": "cni", "hostPath": {"path": cni_dir(hosts, "")}},
        {"name": "busybox", "hostPath": {"path": BUSYBOX}},
    ]);
    let labels = json!({"app": "installer"});
    let pod = json!({
        "hostNetwork": true, "containers": [container], "volumes": volumes,
        "tolerations": [{"key": "node.kubernetes.io/not-ready", "operator": "Exists"}],
    });
    json!({
        "metadata": {"name": "installer"},
        "spec": {
            "selector": {"matchLabels": labels},
            "template": {"metadata": {"labels": labels}, "spec": pod},
        },
    })
}

/// The addresses that the plug-in `host-local` has reserved on `n1`.
fn reserved(hosts: &Hosts) -> usize {
    let files = std::fs::read_dir(cni_dir(hosts, "n1").join("ipam/test")).expect("a directory");
    files.flatten().filter(|file| file.file_name().to_string_lossy().starts_with("10.")).count()
}

fn flags(dir: &str) -> [String; 3] {
    [
        "--network=cni".into(),
        format!("--cni-conf-dir={dir}"),
        format!("--cni-bin-dir={dir},/usr/lib/cni"),
    ]
}

/// Runs `change`, during which the plug-in kills the agent of `n1`, and starts the agent again.
fn kill_agent(hosts: &mut Hosts, moment: &str, change: impl FnOnce(&Hosts)) {
    let dir = cni_dir(hosts, "n1");
    std::fs::write(dir.join("kill"), moment).expect("writes");
    change(hosts);
    eventually(moment, || hosts.machines.ended("n1"));

    let flags = flags(&dir.display().to_string());
    hosts.machines.serve("n1", &["node", "--name=n1", &flags[0], &flags[1], &flags[2]]);
}

fn create_pod(hosts: &Hosts) {
    let containers = json!([{"name": "c", "image": "rutter.dev/hello"}]);
    let spec =
        json!({"nodeName": "n1", "terminationGracePeriodSeconds": 1, "containers": containers});
    let pod = json!({"metadata": {"name": "extra"}, "spec": spec});
    hosts.ask(Method::POST, PODS, Some(&pod)).expect("a pod");
}

fn delete_pod(hosts: &Hosts) {
    hosts.ask(Method::DELETE, &format!("{PODS}/extra"), None).expect("deletes");
}

/// `None` waits until the pod is gone.
fn await_phase(hosts: &Hosts, phase: Option<&str>) {
    eventually(&format!("the pod has the phase {phase:?}"), || {
        let pod = hosts.ask(Method::GET, &format!("{PODS}/extra"), None).unwrap_or_default();
        (pod["status"]["phase"].as_str() == phase).then_some(())
    });
}

/// A policy that allows only UDP is enforced, and the Nodes say how pods could evade it.
fn check_policy(hosts: &Hosts) {
    let spec = json!({
        "podSelector": {"matchLabels": {"app": "web"}},
        "ingress": [{"ports": [{"protocol": "UDP"}]}],
    });
    let policy = json!({"metadata": {"name": "only-udp"}, "spec": spec});
    let path = "/apis/networking.k8s.io/v1/namespaces/default/networkpolicies";
    hosts.ask(Method::POST, path, Some(&policy)).expect("a NetworkPolicy");
    hosts.reports("NetworkPolicyUnavailable", "NetworkPolicyImpaired", "CNI plug-ins attach");

    for (from, to) in [("one", "two"), ("two", "one")] {
        let ip = hosts.ip(to);
        eventually("TCP is dropped", || hosts.in_pod(from, || tcp(ip, 9000)).err());
        eventually("UDP passes", || hosts.in_pod(from, || udp(ip, 9000)));
    }
}

#[test]
fn a_daemon_set_installs_the_pod_network_and_killed_agents_leak_no_address() {
    if !require(&[testing::CNI_PLUGINS, Need::Busybox]) {
        return;
    }
    let Some(mut hosts) = Hosts::new() else { return };
    for (host, delegate) in [("n1", "bridge"), ("n2", "ptp")] {
        let dir = cni_dir(&hosts, host);
        std::fs::create_dir_all(&dir).expect("a directory");
        std::fs::write(dir.join("delegate"), delegate).expect("writes");
        std::fs::write(dir.join("kill"), "").expect("writes");
        let flags = flags(&dir.display().to_string());
        hosts.node_with(host, host, &flags.each_ref().map(String::as_str));
    }
    // The operators of network plug-ins tolerate only this taint.
    eventually("the node is not ready", || {
        let node = hosts.kubectl("get node n1 -o jsonpath={.spec.taints}{.status.conditions}")?;
        assert!(!node.contains("network-unavailable"), "{node}");
        (node.contains("NetworkPluginNotReady") && node.contains("not-ready")).then_some(())
    });

    let path = "/apis/apps/v1/namespaces/kube-system/daemonsets";
    hosts.ask(Method::POST, path, Some(&installer(&hosts))).expect("a DaemonSet");
    hosts.create_service();
    let taints = "get nodes n1 n2 -o jsonpath={.items[*].spec.taints}";
    eventually("both nodes take pods", || {
        hosts.kubectl(taints).filter(|taints| !taints.contains("key"))
    });
    hosts.pod("one", "n1", "n1");
    hosts.pod("two", "n2", "n2");
    hosts.await_both_endpoints();
    hosts.assert_connectivity("with plug-ins", [("one", "n1"), ("two", "n2")]);
    check_policy(&hosts);

    for when in ["before", "after"] {
        kill_agent(&mut hosts, &format!("{when} ADD"), create_pod);
        await_phase(&hosts, Some("Running"));
        assert_eq!(reserved(&hosts), 2, "{when} ADD");
        kill_agent(&mut hosts, &format!("{when} DEL"), delete_pod);
        await_phase(&hosts, None);
        assert_eq!(reserved(&hosts), 1, "{when} DEL");
    }

    let broken = cni_dir(&hosts, "n1").join("broken");
    std::fs::write(&broken, "").expect("writes");
    create_pod(&hosts);
    eventually("an Event has the plug-in's message", || {
        let events = hosts.kubectl("get events --field-selector reason=FailedCreatePodSandBox");
        events.filter(|events| events.contains("\"installed\" failed (ADD): my daemon is down"))
    });
    std::fs::remove_file(broken).expect("removes");
    await_phase(&hosts, Some("Running"));

    let namespace = hosts.namespace_of_pod("n1");
    hosts.machines.kill("n1");
    hosts.machines.purge("n1");
    assert_eq!((reserved(&hosts), namespace.exists()), (0, false));
}
