//! A log collector follows every container of a large cluster through one member. The members, QUIC
//! and HTTPS are real. The nodes only speak the protocol.
#![allow(clippy::disallowed_methods, reason = "the test knows that its bodies are short")]
use crate::nodes::{hello, node_object, pod, put};
use crate::quorum::{config, join, token};
use control::config::StartMode;
use control::member::{RunningMember, start};
use futures::future::join_all;
use http_body_util::{BodyExt as _, Full};
use https::{Protocol, Sender, Tls, Trust};
use hyper::body::Incoming;
use link::error::LinkError;
use link::quic::Endpoint;
use link::session::Session;
use messages::{FromNode, NodeStream, PodStream, StreamKind, StreamReply};
use pki::authority::Key;
use pki::token::{Role, Token};
use serde_json::json;
use std::sync::Arc;
use testing::eventually_async;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::sync::watch;

const NODES: usize = 100;
const PODS_OF_A_NODE: usize = 110;
const CONTAINERS: [&str; 2] = ["main", "sidecar"];

#[derive(Clone)]
struct ProtocolNode {
    endpoint: Arc<Endpoint>,
    /// When this becomes true, each container logs its name and ends.
    speaks: watch::Receiver<bool>,
}

impl ProtocolNode {
    async fn start(name: &str, member: &RunningMember, speaks: watch::Receiver<bool>) {
        let links = [member.link().to_string()];
        let token = Token::parse(&token(member, "node").await).expect("a token");
        let key = Key::generate().expect("a key");
        let joined = link::join::join(&links, &token, Role::Node, name, &key).await.expect("joins");
        let endpoint = Arc::new(Endpoint::dial(&joined.identity).expect("a socket"));
        let session = endpoint.connect(&links[0]).await.expect("connects");

        let (mut sender, mut receiver) = session.open().await.expect("opens");
        sender.json(&hello(name, 0)).await.expect("says hello");
        sender.json(&FromNode::Register { object: node_object(name) }).await.expect("registers");
        rt::spawn("objects", async move {
            tokio::io::copy(&mut receiver, &mut tokio::io::sink()).await.map(|_| sender)
        });
        Self { endpoint, speaks }.serve(session);
    }

    fn serve(self, session: Session) {
        rt::spawn("streams", async move {
            while let Ok((sender, receiver)) = session.accept().await {
                rt::spawn("stream", self.clone().answer(sender, receiver));
            }
        });
    }

    async fn answer(
        mut self,
        mut sender: link::session::Sender,
        mut receiver: link::session::Receiver,
    ) -> Result<(), LinkError> {
        let head = receiver.json().await?;
        if let Some(NodeStream::Connect { link }) = &head {
            let session = self.endpoint.connect(link).await?;
            let (mut request, mut reply) = session.open().await?;
            request.json(&FromNode::ForStreams).await?;
            reply.json::<StreamReply>().await?;
            self.clone().serve(session);
        }
        sender.json(&StreamReply::Ready).await?;

        let Some(NodeStream::Pod(PodStream { pod, what, .. })) = head else { return Ok(()) };
        let output = if let StreamKind::Logs { container, .. } = what {
            self.speaks.wait_for(|speaks| *speaks).await.expect("the test runs");
            format!("{pod} {container}").into_bytes()
        } else {
            // The frame with which a command reports its end: channel, length and exit code.
            b"\x03\0\0\0\x0a{\"code\":0}".to_vec()
        };
        sender.write_all(&output).await.expect("the stream is open");
        sender.finish().await
    }
}

/// The administrator's client of one member.
struct Client {
    port: u16,
    tls: Tls,
}

impl Client {
    /// Opens all logs of a node at once, over one connection. Returns them with their texts.
    async fn follow(&self, node: usize) -> Vec<(String, Incoming)> {
        let tls = self.tls.clone().with_protocol("h2");
        let stream = https::dial("127.0.0.1", self.port, Some(&tls)).await.expect("connects");
        let sender: Sender = https::connect(stream, Protocol::Http2).await.expect("speaks HTTP/2");
        let containers = pod_names(node).flat_map(|pod| CONTAINERS.map(|name| (pod.clone(), name)));
        join_all(containers.map(async |(pod, container)| {
            let path = format!("namespaces/ns/pods/{pod}/log?follow=true&container={container}");
            let request = hyper::Request::get(format!("https://localhost/api/v1/{path}"));
            let request = request.body(Full::default()).expect("a request");
            let response = sender.share().expect("HTTP/2").send(request).await.expect("an answer");
            assert!(response.status() == 200, "{:?}", response.collect().await);
            (format!("{pod} {container}"), response.into_body())
        }))
        .await
    }

    async fn exec(&self, node: usize) {
        let stream = https::dial("127.0.0.1", self.port, Some(&self.tls)).await;
        let mut stream = stream.expect("connects");
        let request = format!(
            "GET /api/v1/namespaces/ns/pods/p{node}-0/exec?container=main&command=a&stdout=true \
             HTTP/1.1\r\nHost: localhost\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\
             Sec-WebSocket-Version: 13\r\nSec-WebSocket-Key: AAAAAAAAAAAAAAAAAAAAAA==\r\n\
             Sec-WebSocket-Protocol: v4.channel.k8s.io\r\n\r\n"
        );
        stream.write_all(request.as_bytes()).await.expect("sends");
        let mut answer = String::new();
        while !answer.ends_with(r#""status":"Success""#) {
            assert!(!answer.ends_with("Failure"), "{answer}");
            answer.push(stream.read_u8().await.expect("the exec reports its end").into());
        }
    }
}

fn pod_names(node: usize) -> impl Iterator<Item = String> {
    (0..PODS_OF_A_NODE).map(move |number| format!("p{node}-{number}"))
}

#[tokio::test(flavor = "multi_thread")]
async fn all_containers_of_a_hundred_nodes_are_followed_while_exec_works() {
    let dir = tempfile::tempdir().expect("a directory");
    let founding = config("m1", dir.path(), StartMode::Found);
    let first = start(&founding).await.expect("founds");
    eventually_async("the first leads", async || first.member().leading()).await;
    let second = join("m2", dir.path(), &first).await;
    let namespace = json!({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": "ns"}});
    put(first.member(), "namespaces", namespace).await;

    // Half of the nodes have their session with the member that the collector does not use.
    let (speaks, _) = watch::channel(false);
    for node in 0..NODES {
        let name = format!("n{node}");
        ProtocolNode::start(&name, [&first, &second][node % 2], speaks.subscribe()).await;
        let stored = async || first.member().view().get("nodes", "", &name).cloned();
        eventually_async("the node has registered", stored).await;
        join_all(pod_names(node).map(|pod_name| {
            let mut pod = pod(&pod_name, &name);
            pod["spec"]["containers"] = json!(CONTAINERS.map(|name| json!({"name": name})));
            put(first.member(), "pods", pod)
        }))
        .await;
    }

    let kubeconfig =
        std::fs::read_to_string(founding.dir.join("admin.kubeconfig")).expect("a file");
    let (certificate, key) = control::kubeconfig::certificate(&kubeconfig).expect("a certificate");
    let identity = https::Identity { certificate: certificate.as_bytes(), key: key.as_bytes() };
    let tls = Tls::new(Trust::Anyone, Some(identity)).expect("a usable key");
    let client = Client { port: first.api().port(), tls };
    let mut logs = Vec::new();
    for node in 0..NODES {
        logs.extend(client.follow(node).await);
    }
    for node in 0..NODES {
        client.exec(node).await;
    }

    speaks.send_replace(true);
    assert_eq!(logs.len(), 22_000);
    for (expected, body) in logs {
        assert_eq!(body.collect().await.expect("the log is still open").to_bytes(), expected);
    }
    second.stop().await;
    first.stop().await;
}
