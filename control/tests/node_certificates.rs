//! Which certificates of a node count, over link and over HTTPS, with open sessions and new ones.
use crate::nodes::{Agent, hello, node_object, pod, put, running, write};
use apiserver::authentication::agent::{AgentCertificate, JOIN_ANNOTATION};
use apiserver::authentication::x509;
use apiserver::http::request::{Content, Request, Response};
use apiserver::server::ApiServer;
use apiserver::state::ServerConfig;
use consensus::Member;
use control::authority::CurrentAuthority;
use control::nodes::Nodes;
use futures::StreamExt as _;
use link::peer::Peer;
use messages::{FromNode, RenewalRequest, RenewalResponse};
use model::command::{Change, Condition, Write};
use model::object::key::Key as ObjectKey;
use model::revision::Millis;
use pki::authority::{Authority, CertificateSubject, Key};
use serde_json::{Value, json};
use std::sync::Arc;
use std::time::Duration;

const DAY: u64 = 86_400_000;

struct Cluster {
    member: Member,
    authority: Arc<Authority>,
    nodes: Nodes,
    api: ApiServer,
}

fn der(pem: &str) -> Vec<u8> {
    let base64: String = pem.lines().filter(|line| !line.starts_with('-')).collect();
    api::format::base64::decode(&base64).expect("base64")
}

async fn renew(agent: &Agent) -> RenewalResponse {
    let public_key = Some(Key::generate().expect("a key").public_pem);
    let request = serde_json::to_vec(&RenewalRequest { public_key, trust: Default::default() })
        .expect("JSON");
    serde_json::from_slice(&agent.session.call(&request).await.expect("answers")).expect("JSON")
}

impl Cluster {
    fn new() -> Self {
        let member = Member::standalone();
        let authority = Arc::new(Authority::generate("c", rt::wall()).expect("founds"));
        let current = CurrentAuthority::new(authority.clone());
        let nodes = running(Nodes::new(member.clone(), "m1", None).signing(current));
        Self { api: ApiServer::new(ServerConfig::new(member.clone())), member, authority, nodes }
    }

    fn sign(
        &self,
        subject: &CertificateSubject,
        binding: &AgentCertificate,
        at: Millis,
    ) -> Vec<u8> {
        let key = Key::generate().expect("a key").public_pem;
        der(&self.authority.sign_with(subject, &binding.uris(), &key, at).expect("signs"))
    }

    /// Registers n1 with the certificate of a token, and returns it and the renewed one.
    async fn join(&self) -> (Vec<u8>, Vec<u8>) {
        let token = json!({
            "apiVersion": "v1", "kind": "Secret", "data": {},
            "metadata": {"namespace": "kube-system", "name": "bootstrap-token-first"},
        });
        let token = put(&self.member, "secrets", token).await;
        let binding = AgentCertificate { join: Some("first@0".into()), ..Default::default() };
        let first =
            self.sign(&CertificateSubject::NewNode { name: "n1".into() }, &binding, rt::wall());
        let mut agent = self.connect(&first).await;
        agent.receive_all(&["welcome full=true", "through"]).await;
        assert_eq!(renew(&agent).await, RenewalResponse::NotRegistered);

        agent.send(FromNode::Register { object: node_object("n1") }).await;
        agent.receive_all(&["set nodes n1", "through"]).await;
        while self.member.view().get_key(&token).expect("the token").value()["data"] == json!({}) {
            rt::sleep(Duration::from_millis(5)).await;
        }
        let RenewalResponse::Checked { certificate: Some(certificate), .. } = renew(&agent).await
        else {
            panic!("not renewed")
        };
        put(&self.member, "pods", pod("mine", "n1")).await;
        (first, der(&certificate))
    }

    async fn connect(&self, certificate: &[u8]) -> Agent {
        let (ours, theirs) = link::memory::pair(Peer::Node("n1".into()), Peer::Member("m1".into()));
        let sessions = (ours, theirs.with_certificate(certificate));
        Agent::over(&self.nodes, sessions, &json!(hello("n1", 0))).await
    }

    async fn get(&self, certificate: &[u8], path: &str) -> Response {
        let request = Request {
            method: Default::default(),
            uri: path.parse().expect("a path"),
            headers: Default::default(),
            body: Default::default(),
            user: x509::user(certificate),
            from: None,
        };
        self.api.handle(request).await
    }

    async fn put_node(&self, mut metadata: Value) {
        metadata["name"] = "n1".into();
        let node = json!({"apiVersion": "v1", "kind": "Node", "metadata": metadata});
        put(&self.member, "nodes", node).await;
    }

    async fn delete_node(&self) {
        let key = ObjectKey::new("nodes", "", "n1");
        write(&self.member, Write { key, condition: Condition::Exists, change: Change::Delete })
            .await;
    }
}

/// Checks that `change` ends the node's session and watch, and that it then gets nothing new.
async fn is_shut_out_by(change: impl AsyncFn(&Cluster), stops_pods: bool) {
    const PODS: &str = "/api/v1/pods?fieldSelector=spec.nodeName%3Dn1";
    let cluster = Cluster::new();
    let (first, renewed) = cluster.join().await;
    let mut open = cluster.connect(&renewed).await;
    while open.receive().await != "set pods mine" {}
    assert_eq!(cluster.get(&renewed, PODS).await.code, 200);
    let watch = cluster.get(&renewed, &format!("{PODS}&watch=true")).await;
    let Content::Chunks(events) = watch.content else { panic!("{}", watch.code) };

    change(&cluster).await;
    let node = cluster.member.view().get("nodes", "", "n1").cloned();
    assert!(open.closed().await.contains("the node is refused"));
    rt::timeout(Duration::from_secs(60), events.count()).await.expect("the watch ends");
    for certificate in [&first, &renewed] {
        assert_eq!(cluster.get(certificate, PODS).await.code, 401);
        let mut agent = cluster.connect(certificate).await;
        if stops_pods {
            agent.receive_all(&["welcome full=true", "through"]).await;
        }
        agent.send(FromNode::Register { object: node_object("n1") }).await;
        assert_eq!(renew(&agent).await, RenewalResponse::Deleted);
        let more = rt::timeout(Duration::from_millis(50), agent.receiver.frame()).await;
        assert!(more.is_none(), "{more:?}");
    }
    let after = cluster.member.view().get("nodes", "", "n1").cloned();
    assert_eq!(after.map(|node| node.revision), node.map(|node| node.revision));
}

#[tokio::test]
async fn a_deleted_node_is_shut_out() {
    is_shut_out_by(async |cluster| cluster.delete_node().await, true).await;
}

#[tokio::test]
async fn a_finalizer_does_not_keep_a_deleted_node_in() {
    let metadata = json!({"deletionTimestamp": "2026-01-01T00:00:00Z", "finalizers": ["a.b/c"]});
    is_shut_out_by(async |cluster| cluster.put_node(metadata.clone()).await, false).await;
}

#[tokio::test]
async fn a_machine_is_shut_out_when_another_takes_its_name() {
    let metadata = json!({"annotations": {JOIN_ANNOTATION: "second@0"}});
    is_shut_out_by(async |cluster| cluster.put_node(metadata.clone()).await, true).await;
    let after_deletion = async |cluster: &Cluster| {
        cluster.delete_node().await;
        cluster.put_node(metadata.clone()).await;
    };
    is_shut_out_by(after_deletion, true).await;
}

#[tokio::test]
async fn an_expired_certificate_is_renewed_if_it_is_bound_to_its_node() {
    let cluster = Cluster::new();
    let (_, renewed) = cluster.join().await;
    let bound = AgentCertificate::read(&renewed).expect("an agent's");
    let subject = CertificateSubject::Node { name: "n1".into() };
    let now = rt::wall();
    let unbound = AgentCertificate::default();
    for (binding, issued, counts) in [
        (&bound, now.0 - 400 * DAY, true),
        (&bound, now.0 + 400 * DAY, true),
        (&unbound, now.0, false),
        (&unbound, now.0 - DAY, false),
    ] {
        let mut agent = cluster.connect(&cluster.sign(&subject, binding, Millis(issued))).await;
        if counts {
            while agent.receive().await != "set pods mine" {}
        }
        match renew(&agent).await {
            RenewalResponse::Checked { certificate: Some(certificate), .. } if counts => {
                let new = AgentCertificate::read(&der(&certificate)).expect("an agent's");
                assert_eq!((new.uris(), new.expires > now), (bound.uris(), true));
            }
            response => assert_eq!((response, counts), (RenewalResponse::Deleted, false)),
        }
    }
}

#[tokio::test]
async fn a_users_certificate_with_a_nodes_name_opens_no_session() {
    let cluster = Cluster::new();
    cluster.join().await;
    let user = "system:node:n1".into();
    let groups = vec!["system:nodes".into()];
    let subject = CertificateSubject::Client { user, groups };
    let agent = cluster.connect(&cluster.sign(&subject, &Default::default(), rt::wall())).await;
    assert!(agent.closed().await.contains("not issued to a Rutter agent"));
}

#[tokio::test]
async fn a_deleted_node_loses_its_session_although_it_does_not_read() {
    let cluster = Cluster::new();
    let (_, renewed) = cluster.join().await;
    let mut agent = cluster.connect(&renewed).await;
    let pause = Duration::from_millis(200);
    while rt::timeout(pause, agent.send(FromNode::Ping { sent: 1 })).await.is_some() {}
    cluster.put_node(json!({"labels": {"a": "b"}})).await;
    rt::sleep(pause).await;

    cluster.delete_node().await;
    assert!(agent.closed().await.contains("the node is refused"));
}

#[tokio::test]
async fn a_deleted_node_has_few_sessions_with_small_frames() {
    let cluster = Cluster::new();
    let (_, renewed) = cluster.join().await;
    cluster.delete_node().await;
    let mut agents = Vec::new();
    for _ in 0..=control::limits::MACHINE_SESSIONS_MAX {
        agents.push(cluster.connect(&renewed).await);
    }
    assert!(agents.pop().expect("an agent").closed().await.contains("too many sessions"));
    assert!(agents[0].session.call(&vec![b' '; 100_000]).await.is_err());
}
