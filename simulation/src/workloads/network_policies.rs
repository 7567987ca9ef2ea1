//! Clients that change NetworkPolicies, and the pods and namespaces that these select.
use super::worker::{Workload, WorkloadClient};
use crate::adapters::machine::ISOLATED_NAMESPACE;
use crate::world::random::RandomStream;
use serde_json::{Value, json};

pub(super) const WORKLOAD: Workload = Workload {
    name: "network-policies",
    description: "create, change and delete NetworkPolicies and their pods; change the labels of \
        pods and namespaces",
    clients_max: 2,
    act: |worker| Box::pin(act(worker)),
};

pub(crate) const NAMESPACES: [&str; 2] = [ISOLATED_NAMESPACE, "peers"];

async fn act(worker: &mut WorkloadClient) {
    let namespace = *worker.random.pick(&NAMESPACES);
    let own = format!("/api/v1/namespaces/{namespace}");
    let policies = format!("/apis/networking.k8s.io/v1/namespaces/{namespace}/networkpolicies");
    let name = format!("p{}", worker.random.below(3));
    let pod = format!("{own}/pods/{name}");
    let policy = format!("{policies}/{name}");
    let relabel = json!({"metadata": {"labels": draw_labels(&mut worker.random)}});
    match worker.random.below(100) {
        0..=39 => {
            if namespace == ISOLATED_NAMESPACE {
                let body = policy_object("all", json!({"podSelector": {}}));
                if !create(worker, namespace, &policies, body).await {
                    return;
                }
            }
            let body = draw_pod(&mut worker.random, &name);
            create(worker, namespace, &format!("{own}/pods"), body).await;
        }
        40..=64 => {
            let body = policy_object(&name, draw_policy(&mut worker.random));
            if !matches!(worker.ask("PUT", &policy, body.clone()).await, Some((200, _))) {
                create(worker, namespace, &policies, body).await;
            }
        }
        65..=69 => _ = worker.ask("DELETE", &policy, Value::Null).await,
        70..=79 => _ = worker.ask("PATCH", &pod, relabel).await,
        80..=87 => _ = worker.ask("PATCH", &own, relabel).await,
        _ => {
            let path = format!("{pod}?gracePeriodSeconds={}", worker.random.below(2));
            worker.ask("DELETE", &path, Value::Null).await;
        }
    }
}

/// Returns whether the object exists afterwards.
async fn create(worker: &mut WorkloadClient, namespace: &str, path: &str, body: Value) -> bool {
    let code = worker.ask("POST", path, body).await.map(|(code, _)| code);
    if code == Some(404) {
        worker.namespace(namespace).await;
    }
    matches!(code, Some(201 | 409))
}

fn policy_object(name: &str, spec: Value) -> Value {
    json!({
        "apiVersion": "networking.k8s.io/v1", "kind": "NetworkPolicy",
        "metadata": {"name": name}, "spec": spec,
    })
}

pub(crate) fn draw_labels(random: &mut RandomStream) -> Value {
    json!({"team": random.pick(&["x", "y"]), "tier": random.pick(&["x", "y"])})
}

pub(crate) fn draw_pod(random: &mut RandomStream, name: &str) -> Value {
    let port = json!({
        "name": random.pick(&["web", "admin"]), "containerPort": random.between(80, 82),
        "protocol": random.pick(&["TCP", "TCP", "UDP"]),
    });
    let container = json!({
        "name": "c", "image": "registry.example/web:1", "command": ["run"], "ports": [port],
    });
    json!({
        "apiVersion": "v1", "kind": "Pod",
        "metadata": {"name": name, "labels": draw_labels(random)},
        "spec": {"terminationGracePeriodSeconds": 1, "containers": [container]},
    })
}

/// Draws the spec of a policy.
pub(crate) fn draw_policy(random: &mut RandomStream) -> Value {
    let types = [json!(["Ingress"]), json!(["Egress"]), json!(["Ingress", "Egress"])];
    let mut spec =
        json!({"podSelector": draw_selector(random), "policyTypes": random.pick(&types)});
    for (direction, peers) in [("ingress", "from"), ("egress", "to")] {
        spec[direction] = draw_list(random, |random| {
            let ports = draw_list(random, draw_port);
            json!({peers: draw_list(random, draw_peer), "ports": ports})
        });
    }
    spec
}

fn draw_list(random: &mut RandomStream, draw: impl Fn(&mut RandomStream) -> Value) -> Value {
    (0..*random.pick(&[0, 1, 1, 2])).map(|_| draw(random)).collect()
}

fn draw_selector(random: &mut RandomStream) -> Value {
    let key = *random.pick(&["team", "tier"]);
    let value = *random.pick(&["x", "y"]);
    match random.below(3) {
        0 => json!({}),
        1 => json!({"matchLabels": {key: value}}),
        _ => json!({"matchExpressions": [{"key": key, "operator": "NotIn", "values": [value]}]}),
    }
}

fn draw_peer(random: &mut RandomStream) -> Value {
    let exceptions = ["10.244.0.0/30", "10.244.0.0/24", "10.244.1.4/31", "10.244.255.0/24"];
    match random.below(9) {
        0..=1 => json!({"podSelector": draw_selector(random)}),
        2..=3 => json!({"namespaceSelector": draw_selector(random)}),
        4..=5 => {
            let namespaces = draw_selector(random);
            json!({"namespaceSelector": namespaces, "podSelector": draw_selector(random)})
        }
        6 => json!({"ipBlock": {"cidr": random.pick(&["::/0", "10.244.1.2/32", "192.0.2.0/24"])}}),
        _ => {
            let except = draw_list(random, |random| json!(random.pick(&exceptions)));
            let cidr = random.pick(&["0.0.0.0/0", "10.244.0.0/16"]);
            json!({"ipBlock": {"cidr": cidr, "except": except}})
        }
    }
}

fn draw_port(random: &mut RandomStream) -> Value {
    let protocol = *random.pick(&["TCP", "TCP", "UDP"]);
    let number = random.between(80, 82);
    match random.below(5) {
        0 => json!({"protocol": protocol}),
        1 => json!({"protocol": protocol, "port": number}),
        2 => json!({"protocol": protocol, "port": number, "endPort": number + 1}),
        _ => json!({"protocol": protocol, "port": random.pick(&["web", "admin"])}),
    }
}
