//! One table of a node's requests, sent over HTTPS and over link. Both must give the same answer.
use crate::nodes::{Agent, raw, running};
use api::user::UserInfo;
use apiserver::http::request::{Content, Request};
use apiserver::server::ApiServer;
use apiserver::state::ServerConfig;
use consensus::Member;
use control::nodes::Nodes;
use messages::{FromNode, ToNode};
use serde_json::{Value, json};

const DEFAULT: &str = "/api/v1/namespaces/default";
const MIRROR: &str = "kubernetes.io/config.mirror";

/// A request of the node n1.
#[derive(Clone, Copy, Debug)]
enum Attempt {
    /// A pod, an audience and seconds.
    Token(&'static str, &'static str, u64),
    /// A pod and its address.
    PodAddress(&'static str, &'static str),
    /// The name of an Event and its source host.
    Event(&'static str, &'static str),
}

/// Each attempt, and whether it is allowed.
const TABLE: [(Attempt, bool); 19] = [
    (Attempt::Token("mine", "", 3_607), true),
    (Attempt::Token("mine", "vault", 600), true),
    (Attempt::Token("mine", "driver", 3_600), true),
    (Attempt::Token("mine", "vault", 3_600), false),
    (Attempt::Token("mine", "", 4_000_000_000), false),
    (Attempt::Token("mine", "other", 600), false),
    (Attempt::Token("theirs", "", 600), false),
    (Attempt::Token("mirror", "", 600), false),
    (Attempt::Token("tokenless", "", 600), false),
    (Attempt::PodAddress("mine", "10.244.1.7"), true),
    (Attempt::PodAddress("mine", "172.16.0.7"), true),
    (Attempt::PodAddress("mine", "10.244.2.7"), false),
    (Attempt::PodAddress("mine", "::ffff:10.244.2.7"), false),
    (Attempt::PodAddress("theirs", "10.244.1.7"), false),
    (Attempt::Event("new", "n1"), true),
    (Attempt::Event("of-n1", "n1"), true),
    (Attempt::Event("forged", "n2"), false),
    (Attempt::Event("of-n2", "n1"), false),
    (Attempt::Event("of-controller", "n1"), false),
];

struct Cluster {
    member: Member,
    server: ApiServer,
}

fn event(name: &str, host: &str, message: &str) -> Value {
    json!({
        "apiVersion": "v1", "kind": "Event", "metadata": {"namespace": "default", "name": name},
        "involvedObject": {"kind": "Pod", "namespace": "default", "name": "mine"},
        "source": {"host": host}, "message": message,
    })
}

fn addresses(address: &str) -> Value {
    json!({"podIP": address, "podIPs": [{"ip": address}]})
}

impl Cluster {
    async fn new() -> Self {
        let member = Member::standalone();
        let server = ApiServer::new(ServerConfig::new(member.clone()));
        apiserver::bootstrap::bootstrap(&server, 6443).await.expect("a cluster is founded");
        let cluster = Self { member, server };
        for (name, range) in [("n1", "10.244.1.0/24"), ("n2", "10.244.2.0/24")] {
            let node = json!({"metadata": {"name": name}, "spec": {"podCIDR": range}});
            cluster.administer("POST", "/api/v1/nodes", node).await;
        }
        if cluster.member.view().get("serviceaccounts", "default", "default").is_none() {
            let account = json!({"metadata": {"name": "default"}});
            cluster.administer("POST", &format!("{DEFAULT}/serviceaccounts"), account).await;
        }
        let spec = json!({"tokenRequests": [{"audience": "driver"}]});
        let driver = json!({"metadata": {"name": "csi.test"}, "spec": spec});
        cluster.administer("POST", "/apis/storage.k8s.io/v1/csidrivers", driver).await;

        let token = |audience| {
            let token = json!({"path": "t", "audience": audience, "expirationSeconds": 600});
            json!({"name": "t", "projected": {"sources": [{"serviceAccountToken": token}]}})
        };
        let csi = json!({"name": "c", "csi": {"driver": "csi.test"}});
        for (metadata, mut spec) in [
            (json!({"name": "mine"}), json!({"nodeName": "n1", "volumes": [token("vault"), csi]})),
            (json!({"name": "theirs"}), json!({"nodeName": "n2"})),
            (
                json!({"name": "tokenless"}),
                json!({"nodeName": "n1", "automountServiceAccountToken": false}),
            ),
            (
                json!({"name": "mirror", "annotations": {MIRROR: ""}}),
                json!({"nodeName": "n1", "volumes": [token("")]}),
            ),
        ] {
            spec["containers"] = json!([{"name": "c", "image": "i"}]);
            let pod = json!({"metadata": metadata, "spec": spec});
            cluster.administer("POST", &format!("{DEFAULT}/pods"), pod).await;
        }
        for (name, host) in [("of-n1", "n1"), ("of-n2", "n2"), ("of-controller", "")] {
            let event = event(name, host, "original");
            cluster.administer("POST", &format!("{DEFAULT}/events"), event).await;
        }
        cluster
    }

    async fn send(
        &self,
        user: UserInfo,
        method: &str,
        path: &str,
        body: Value,
    ) -> Result<(), Value> {
        let mut request = Request {
            method: method.parse().expect("a method"),
            uri: path.parse().expect("a path"),
            headers: Default::default(),
            body: body.to_string().into(),
            user: Some(user),
            from: None,
        };
        if method == "PATCH" {
            let merge = "application/merge-patch+json".parse().expect("a media type");
            request.headers.insert("content-type", merge);
        }
        let response = self.server.handle(request).await;
        match response.content {
            Content::Whole(body) if !response.code.is_success() => {
                Err(serde_json::from_slice(&body).expect("a Status"))
            }
            _ => Ok(()),
        }
    }

    async fn administer(&self, method: &str, path: &str, body: Value) {
        assert_eq!(self.send(UserInfo::cluster(), method, path, body).await, Ok(()), "{path}");
    }

    /// Whether the request of n1 is allowed. Any refusal must be 403.
    async fn allows(&self, method: &str, path: &str, body: Value) -> bool {
        let node = UserInfo::new("system:node:n1", &["system:nodes"]);
        let result = self.send(node, method, &format!("{DEFAULT}/{path}"), body).await;
        result.inspect_err(|status| assert_eq!(status["code"], 403, "{status}")).is_ok()
    }

    fn uid(&self, pod: &str) -> String {
        self.member.view().get("pods", "default", pod).expect("a pod").uid.to_string()
    }

    async fn allows_over_https(&self, attempt: Attempt) -> bool {
        match attempt {
            Attempt::Token(pod, audience, seconds) => {
                let bound =
                    json!({"apiVersion": "v1", "kind": "Pod", "name": pod, "uid": self.uid(pod)});
                let audiences = Some(audience).filter(|audience| !audience.is_empty());
                let spec = json!({
                    "audiences": audiences.as_slice(), "expirationSeconds": seconds,
                    "boundObjectRef": bound,
                });
                self.allows("POST", "serviceaccounts/default/token", json!({"spec": spec})).await
            }
            Attempt::PodAddress(pod, address) => {
                let patch = json!({"status": addresses(address)});
                self.allows("PATCH", &format!("pods/{pod}/status"), patch).await
            }
            Attempt::Event(name, host) if name.starts_with("of-") => {
                self.allows("PATCH", &format!("events/{name}"), event(name, host, "changed")).await
            }
            Attempt::Event(name, host) => {
                self.allows("POST", "events", event(name, host, "")).await
            }
        }
    }

    async fn allows_over_link(&self, agent: &mut Agent, attempt: Attempt) -> bool {
        let id = 1;
        let namespace = "default".to_owned();
        let message = match attempt {
            Attempt::Token(pod, audience, seconds) => {
                let uid = self.uid(pod);
                let pod = pod.into();
                let audience = audience.into();
                FromNode::Token { id, namespace, pod, uid, audience, seconds }
            }
            Attempt::PodAddress(pod, address) => {
                let uid = self.uid(pod);
                let status = raw(&addresses(address));
                FromNode::Status {
                    id,
                    resource: "pods".into(),
                    namespace,
                    name: pod.into(),
                    uid,
                    status,
                }
            }
            Attempt::Event(name, host) => {
                agent.send(FromNode::Event { object: raw(&event(name, host, "changed")) }).await;
                // An Event gets no answer, but reports are handled in order.
                FromNode::Removed { id, namespace, name: "none".into(), uid: String::new() }
            }
        };
        agent.send(message).await;
        let allowed = loop {
            match agent.receiver.json::<ToNode>().await.expect("reads").expect("a message") {
                ToNode::Token { result, .. } => break result.is_ok(),
                ToNode::Reported { result, .. } => break result.is_ok(),
                _ => {}
            }
        };
        let Attempt::Event(name, _) = attempt else { return allowed };
        let view = self.member.view();
        view.get("events", "default", name)
            .is_some_and(|event| event.value()["message"] == "changed")
    }
}

#[tokio::test]
async fn a_node_has_the_same_rights_over_https_and_link() {
    let https = Cluster::new().await;
    let link = Cluster::new().await;
    let mut agent =
        Agent::connect(&running(Nodes::new(link.member.clone(), "m1", None)), "n1", 0).await;
    for (attempt, allowed) in TABLE {
        assert_eq!(https.allows_over_https(attempt).await, allowed, "HTTPS: {attempt:?}");
        assert_eq!(link.allows_over_link(&mut agent, attempt).await, allowed, "link: {attempt:?}");
    }

    let unmirror = json!({"metadata": {"annotations": {MIRROR: null}}});
    assert!(!https.allows("PATCH", "pods/mirror/status", unmirror).await);
}

#[tokio::test]
async fn an_administrator_can_lift_the_restrictions_that_kubernetes_lacks() {
    let cluster = Cluster::new().await;
    let labels = json!({
        "node-restriction.kubernetes.io/any-pod-address": "true",
        "node-restriction.kubernetes.io/any-event": "true",
    });
    cluster.administer("PATCH", "/api/v1/nodes/n1", json!({"metadata": {"labels": labels}})).await;
    let rbac = "/apis/rbac.authorization.k8s.io/v1";
    let rule = json!({
        "verbs": ["request-serviceaccounts-token-audience"], "apiGroups": [""],
        "resources": ["vault"],
    });
    let role = json!({"metadata": {"name": "vault"}, "rules": [rule]});
    cluster.administer("POST", &format!("{rbac}/clusterroles"), role).await;
    let binding = json!({
        "metadata": {"name": "vault"}, "roleRef": {"kind": "ClusterRole", "name": "vault"},
        "subjects": [{"kind": "Group", "name": "system:nodes"}],
    });
    cluster.administer("POST", &format!("{rbac}/clusterrolebindings"), binding).await;

    for attempt in [
        Attempt::PodAddress("mine", "10.244.2.7"),
        Attempt::Event("of-n2", "n1"),
        Attempt::Token("mine", "vault", 86_400),
    ] {
        assert!(cluster.allows_over_https(attempt).await, "{attempt:?}");
    }
}
