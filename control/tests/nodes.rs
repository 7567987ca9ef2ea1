//! In-memory node sessions with a standalone member: handshake, updates, reports, streams, liveness
//! and misbehaving nodes.
use apiserver::encryption::Keys;
use apiserver::encryption::key::EncryptionKey;
use apiserver::interfaces::metrics_source::MetricsSource as _;
use apiserver::interfaces::nodes::Nodes as _;
use consensus::Member;
use control::limits::{FOLLOWED_LOGS_MAX, NODE_GRACE, NODE_POLL, NODE_QUEUE_MAX, POD_STREAMS_MAX};
use control::nodes::Nodes;
use control::stop::Stop;
use link::error::LinkError;
use link::peer::Peer;
use link::session::{Receiver, Sender, Session};
use messages::{Features, FromNode, NodeStream, StreamReply, ToNode};
use messages::{PodStream, StreamKind};
use model::command::{Change, Condition, Write};
use model::object::key::Key as ObjectKey;
use model::usage::{Sample, Usage, UsageReport, UsageSubject};
use serde_json::value::{RawValue, to_raw_value};
use serde_json::{Value, json};
use std::assert_matches;
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};

pub async fn put(member: &Member, resource: &str, value: Value) -> ObjectKey {
    let text = |member: &str| value["metadata"][member].as_str().unwrap_or_default();
    let key = ObjectKey::new(resource, text("namespace"), text("name"));
    let condition =
        if member.view().get_key(&key).is_some() { Condition::Exists } else { Condition::Absent };
    write(
        member,
        Write {
            key: key.clone(),
            condition,
            change: Change::Put(api::kinds::body(resource, &value).expect("a body")),
        },
    )
    .await;
    key
}

pub async fn write(member: &Member, write: Write) {
    let command = store::testing::command(rt::unique(), vec![write]);
    member.submit(command).await.expect("written");
}

pub fn pod(name: &str, node: &str) -> Value {
    json!({
        "apiVersion": "v1", "kind": "Pod",
        "metadata": {"namespace": "ns", "name": name},
        "spec": {
            "nodeName": node,
            "containers": [{"name": "c", "envFrom": [{"configMapRef": {"name": "settings"}}]}],
        },
        "status": {"phase": "Pending"},
    })
}

fn settings(data: &str) -> Value {
    json!({
        "apiVersion": "v1", "kind": "ConfigMap",
        "metadata": {"namespace": "ns", "name": "settings"},
        "data": {"a": data},
    })
}

pub fn running(nodes: Nodes) -> Nodes {
    rt::spawn("nodes", nodes.clone().run(Stop::default()));
    nodes
}

pub fn hello(node: &str, seen: u64) -> FromNode {
    FromNode::Hello {
        generation: 0,
        position: None,
        node: node.into(),
        seen,
        version: "test".into(),
        features: Features::supported(),
        seen_features: Features::supported(),
    }
}

/// The agent's side of a session.
pub struct Agent {
    pub session: Session,
    sender: Sender,
    pub receiver: Receiver,
}

impl Agent {
    pub async fn connect(nodes: &Nodes, node: &str, seen: u64) -> Self {
        Self::connect_with(nodes, node, &json!(hello(node, seen))).await
    }

    async fn connect_with(nodes: &Nodes, node: &str, hello: &Value) -> Self {
        let (session, theirs) =
            link::memory::pair(Peer::Node(node.into()), Peer::Member("m1".into()));
        Self::over(nodes, (session, theirs), hello).await
    }

    pub async fn over(nodes: &Nodes, (session, theirs): (Session, Session), hello: &Value) -> Self {
        let nodes = nodes.clone();
        rt::spawn("serve", async move { nodes.serve(theirs).await });
        let (mut sender, receiver) = session.open().await.expect("opens");
        sender.json(hello).await.expect("says hello");
        Self { session, sender, receiver }
    }

    pub async fn receive(&mut self) -> String {
        let message =
            rt::timeout(Duration::from_secs(5), self.receiver.frame()).await.expect("in time");
        match ToNode::decode(&message.expect("reads").expect("a message")).expect("decodes") {
            ToNode::Welcome { full, .. } => format!("welcome full={full}"),
            ToNode::Set { resource, object } => {
                let object: Value = serde_json::from_str(object.get()).expect("JSON");
                format!("set {resource} {}", object["metadata"]["name"].as_str().expect("a name"))
            }
            ToNode::Edit { resource, name, .. } => format!("edit {resource} {name}"),
            ToNode::Batch(messages) => format!("batch of {}", messages.len()),
            ToNode::Gone { resource, name, .. } => format!("gone {resource} {name}"),
            ToNode::Unchanged { pods } => {
                format!("unchanged {:?}", pods.iter().map(|pod| &pod.name).collect::<Vec<_>>())
            }
            ToNode::Through { .. } => "through".into(),
            ToNode::Reported { id, result, .. } => {
                format!("reported {id} {}", result.err().unwrap_or_default())
            }
            ToNode::Token { id, result } => {
                format!("token {id} {}", result.err().unwrap_or_default())
            }
            ToNode::Elsewhere { leader, .. } => format!("elsewhere {leader:?}"),
            ToNode::Move { .. } => "move".into(),
            ToNode::Members { links, .. } => format!("members {links:?}"),
            ToNode::Pong { sent } => format!("pong {sent}"),
        }
    }

    pub async fn receive_all(&mut self, expected: &[&str]) {
        let mut heard = Vec::new();
        for _ in expected {
            heard.push(self.receive().await);
        }
        assert_eq!(heard, expected);
    }

    pub async fn send(&mut self, message: FromNode) {
        self.sender.json(&message).await.expect("sends");
    }

    pub async fn closed(&self) -> String {
        match rt::timeout(Duration::from_secs(5), self.session.closed()).await.expect("in time") {
            LinkError::Closed(why) => why,
            other => panic!("{other:?}"),
        }
    }
}

pub fn raw(value: &Value) -> Box<RawValue> {
    to_raw_value(value).expect("JSON")
}

pub fn node_object(name: &str) -> Box<RawValue> {
    raw(&json!({"apiVersion": "v1", "kind": "Node", "metadata": {"name": name},
        "status": {"conditions": [{"type": "Ready", "status": "True"}]}}))
}

#[tokio::test]
async fn a_node_receives_its_objects_and_reports_status() {
    let member = Member::standalone();
    let nodes = running(Nodes::new(member.clone(), "m1", None));
    put(&member, "configmaps", settings("1")).await;
    let mine = put(&member, "pods", pod("mine", "n1")).await;
    put(&member, "pods", pod("theirs", "n2")).await;
    let mut agent = Agent::connect(&nodes, "n1", 0).await;
    agent
        .receive_all(&["welcome full=true", "set configmaps settings", "set pods mine", "through"])
        .await;
    agent.send(FromNode::Register { object: node_object("n1") }).await;
    agent.receive_all(&["set nodes n1", "through"]).await;
    let live = member.view().get_key(&mine).expect("there").clone();
    let status = |id, uid: String| FromNode::Status {
        id,
        resource: "pods".into(),
        namespace: "ns".into(),
        name: "mine".into(),
        uid,
        status: raw(&json!({"phase": "Running"})),
    };
    agent.send(status(7, live.uid.to_string())).await;
    // The acknowledgement and the update arrive in any order.
    let mut heard = vec![agent.receive().await, agent.receive().await, agent.receive().await];
    heard.sort();
    assert_eq!(heard, ["reported 7 ", "set pods mine", "through"]);
    assert_eq!(member.view().get_key(&mine).expect("there").value()["status"]["phase"], "Running");
    agent.send(status(8, "00000000-0000-0000-0000-000000000000".into())).await;
    assert!(agent.receive().await.starts_with("reported 8 pods/ns/mine was recreated"));
    agent.send(FromNode::Ping { sent: 42 }).await;
    agent.receive_all(&["pong 42"]).await;
    put(&member, "configmaps", settings("2")).await;
    agent.receive_all(&["set configmaps settings", "through"]).await;
}

#[tokio::test]
async fn a_member_warns_once_when_a_limit_drops_the_events_of_a_node() {
    let log = tempfile::NamedTempFile::new().expect("a file");
    let writer = std::sync::Arc::new(log.reopen().expect("a file"));
    let subscriber = tracing_subscriber::fmt().with_ansi(false).with_writer(writer);
    let _subscribed = tracing::subscriber::set_default(subscriber.finish());

    // A node may add a sixteenth of the state's limit each day, which is about 30 of these Events.
    let dir = tempfile::tempdir().expect("a directory");
    let mut config = crate::quorum::config("m1", dir.path(), control::config::StartMode::Found);
    config.limits.state_bytes = Some(16 * 1024 * 1024);
    let started = control::member::start(&config).await.expect("founds");
    let member = started.member().clone();
    let namespace = async || member.view().get("namespaces", "", "default").map(|_| ());
    testing::eventually_async("the namespace exists", namespace).await;

    let nodes = running(Nodes::new(member.clone(), "m1", None));
    let mut agent = Agent::connect(&nodes, "n1", 0).await;
    for number in 0..50 {
        let metadata = json!({"namespace": "default", "name": format!("e{number}")});
        let event = json!({
            "apiVersion": "v1", "kind": "Event", "metadata": metadata,
            "involvedObject": {"kind": "Node", "name": "n1"}, "message": "x".repeat(32 * 1024),
        });
        agent.send(FromNode::Event { object: raw(&event) }).await;
    }
    // A report about the node is written after all earlier ones.
    agent.send(FromNode::Register { object: node_object("n1") }).await;
    while agent.receive().await != "set nodes n1" {}

    let recorded = member.view().count("events", Some("default"));
    assert!((20..40).contains(&recorded), "{recorded} Events were recorded");
    let log = std::fs::read_to_string(log.path()).expect("the log");
    let warnings: Vec<_> = log.lines().filter(|line| line.contains("being dropped")).collect();
    assert_eq!(warnings.len(), 1, "{log}");
    assert!(warnings[0].contains("WARN") && warnings[0].contains("raise --state-bytes"), "{log}");
    started.stop().await;
}

#[tokio::test]
async fn a_feature_of_a_newer_agent_causes_no_full_resync() {
    let member = Member::standalone();
    let nodes = running(Nodes::new(member.clone(), "m1", None));
    put(&member, "pods", pod("mine", "n1")).await;
    let hello = json!({"hello": {
        "node": "n1", "seen": member.view().revision().0, "version": "test", "generation": 0,
        "features": ["later"], "seen_features": [],
    }});
    let mut agent = Agent::connect_with(&nodes, "n1", &hello).await;
    agent.receive_all(&["welcome full=false"]).await;
}

#[tokio::test]
async fn a_node_receives_its_policies_and_their_peers() {
    const POLICIES: &str = "networkpolicies.networking.k8s.io";
    let member = Member::standalone();
    let nodes = running(Nodes::new(member.clone(), "m1", None));
    let peer = |name, app, phase| {
        let mut pod = pod(name, "n2");
        pod["metadata"]["labels"] = json!({"app": app});
        pod["status"] = json!({"phase": phase, "podIP": "10.244.2.2"});
        pod
    };
    for namespace in ["ns", "other"] {
        let from = json!([{"podSelector": {"matchLabels": {"app": "client"}}}]);
        let policy = json!({
            "apiVersion": "networking.k8s.io/v1", "kind": "NetworkPolicy",
            "metadata": {"namespace": namespace, "name": namespace},
            "spec": {"policyTypes": ["Ingress"], "ingress": [{"from": from}]},
        });
        put(&member, POLICIES, policy).await;
    }
    put(&member, "pods", peer("client", "client", "Running")).await;
    put(&member, "pods", peer("unrelated", "unrelated", "Running")).await;
    let mine = put(&member, "pods", pod("mine", "n1")).await;

    let mut agent = Agent::connect(&nodes, "n1", 0).await;
    let set = format!("set {POLICIES} ns");
    let gone = format!("gone {POLICIES} ns");
    let expected = ["welcome full=true", "set peerpods client", &set, "set pods mine", "through"];
    agent.receive_all(&expected).await;
    put(&member, "pods", peer("client", "client", "Succeeded")).await;
    agent.receive_all(&["gone peerpods client", "through"]).await;
    write(&member, Write { key: mine, condition: Condition::Exists, change: Change::Delete }).await;
    agent.receive_all(&["gone pods mine", &gone, "through"]).await;
}

#[tokio::test]
async fn a_remote_node_cannot_report_a_loopback_address() {
    let member = Member::standalone();
    let nodes = running(Nodes::new(member.clone(), "m1", None));
    let mine = put(&member, "pods", pod("mine", "n1")).await;
    let uid = member.view().get_key(&mine).expect("there").uid.to_string();
    let mut agent = Agent::connect(&nodes, "n1", 0).await;
    agent.receive_all(&["welcome full=true", "set pods mine", "through"]).await;
    let status =
        raw(&json!({"phase": "Running", "podIP": "127.0.0.1", "podIPs": [{"ip": "127.0.0.1"}]}));
    let resource = "pods".into();
    let namespace = "ns".into();
    let name = "mine".into();
    agent.send(FromNode::Status { id: 1, resource, namespace, name, uid, status }).await;
    let reply = agent.receive().await;
    assert!(reply.starts_with("reported 1 \"127.0.0.1\" is not a valid address"), "{reply}");
}

fn service(name: &str, filler_bytes: usize) -> Value {
    // The filler cannot be compressed much.
    let filler: String = (0..filler_bytes / 32).map(|_| format!("{:032x}", rt::unique())).collect();
    json!({
        "apiVersion": "v1", "kind": "Service",
        "metadata": {"namespace": "ns", "name": name}, "spec": {"externalName": filler},
    })
}

#[tokio::test]
async fn a_reconnecting_node_receives_only_the_pods_and_shared_objects_that_have_changed() {
    let member = Member::standalone();
    let nodes = running(Nodes::new(member.clone(), "m1", None));
    put(&member, "pods", pod("mine", "n1")).await;
    put(&member, "services", service("kept", 0)).await;
    let key = put(&member, "services", service("deleted", 0)).await;
    let mut agent = Agent::connect(&nodes, "n1", 0).await;
    agent.receive_all(&["welcome full=true", "set services deleted", "set services kept"]).await;
    let seen = member.view().revision().0;
    write(&member, Write { key, condition: Condition::Exists, change: Change::Delete }).await;
    put(&member, "services", service("new", 0)).await;
    put(&member, "pods", pod("later", "n1")).await;

    let mut agent = Agent::connect(&nodes, "n1", seen).await;
    agent.receive_all(&["welcome full=false", "gone services deleted", "set services new"]).await;
    let no_slice = "gone endpointslices.discovery.k8s.io kube-dns-n1";
    agent.receive_all(&[r#"unchanged ["mine"]"#, "set pods later", no_slice, "through"]).await;
    agent.send(FromNode::Resync).await;
    assert!(agent.closed().await.ends_with("the node asks for all objects"));
    // An unknown revision causes a full resync.
    let mut agent = Agent::connect(&nodes, "n1", seen + 1_000).await;
    assert_eq!(agent.receive().await, "welcome full=true");
}

#[tokio::test]
async fn a_service_arrives_before_a_later_pod_of_its_namespace() {
    let member = Member::standalone();
    let nodes = running(Nodes::new(member.clone(), "m1", None));
    let mut agent = Agent::connect(&nodes, "n1", 0).await;
    agent.receive_all(&["welcome full=true", "through"]).await;
    for name in ["a", "b", "c"] {
        put(&member, "services", service(name, 0)).await;
        put(&member, "pods", pod(name, "n1")).await;
        for resource in ["services", "pods"] {
            let mut message = agent.receive().await;
            while message == "through" {
                message = agent.receive().await;
            }
            assert_eq!(message, format!("set {resource} {name}"));
        }
    }
}

#[tokio::test]
async fn a_stalled_node_delays_no_other_and_has_a_bounded_backlog() {
    const CHANGES: usize = 2 * NODE_QUEUE_MAX;
    let member = Member::standalone();
    let nodes = running(Nodes::new(member.clone(), "m1", None));
    let mut stalled = Agent::connect(&nodes, "n1", 0).await;
    let mut healthy = Agent::connect(&nodes, "n2", 0).await;
    for agent in [&mut stalled, &mut healthy] {
        agent.receive_all(&["welcome full=true", "through"]).await;
    }
    for _ in 0..CHANGES {
        put(&member, "services", service("large", 16 * 1024)).await;
        healthy.receive_all(&["batch of 1", "through"]).await;
    }

    put(&member, "services", service("small", 0)).await;
    put(&member, "pods", pod("last", "n1")).await;
    let mut messages = 0;
    while stalled.receive().await != "set pods last" {
        messages += 1;
    }
    assert!(messages < CHANGES, "{messages} of {} messages were queued", 2 * CHANGES);
}

#[tokio::test]
async fn a_node_has_one_session_and_cannot_claim_another_name() {
    let member = Member::standalone();
    let nodes = running(Nodes::new(member.clone(), "m1", None));
    let mut first = Agent::connect(&nodes, "n1", 0).await;
    first.receive_all(&["welcome full=true", "through"]).await;
    let mut second = Agent::connect(&nodes, "n1", 0).await;
    second.receive_all(&["welcome full=true", "through"]).await;
    assert_eq!(first.closed().await, "replaced by a newer session of this node");
    assert_eq!(nodes.count(), 1);
    // Its certificate says n1.
    let (session, theirs) = link::memory::pair(Peer::Node("n1".into()), Peer::Member("m1".into()));
    rt::spawn("serve", {
        let nodes = nodes.clone();
        async move { nodes.serve(theirs).await }
    });
    let (mut sender, _receiver) = session.open().await.expect("opens");
    sender.json(&hello("n2", 0)).await.expect("sends");
    assert!(
        session
            .closed()
            .await
            .to_string()
            .contains("its certificate is for node n1, but it claims to be n2")
    );
    // An invalid message closes only this session.
    second.sender.frame(b"{\"dance\":1}").await.expect("sends");
    assert!(second.closed().await.contains("cannot be read"));
    assert_eq!(nodes.count(), 0);
}

#[tokio::test]
async fn streams_reach_the_node() {
    let member = Member::standalone();
    let nodes = running(Nodes::new(member.clone(), "m1", None));
    let mut agent = Agent::connect(&nodes, "n1", 0).await;
    agent.receive_all(&["welcome full=true", "through"]).await;
    let session = agent.session.clone();
    rt::spawn("agent", async move {
        loop {
            let (mut sender, mut receiver) = session.accept().await.expect("a stream");
            match receiver.json::<NodeStream>().await.expect("reads").expect("a head") {
                NodeStream::Pod(PodStream {
                    what: StreamKind::Forward { port: 80, .. }, ..
                }) => {
                    sender.json(&StreamReply::Ready).await.expect("sends");
                    let mut bytes = Vec::new();
                    receiver.read_to_end(&mut bytes).await.expect("reads");
                    sender.write_all(&[b"heard ", &*bytes].concat()).await.expect("sends");
                }
                _ => {
                    let refused =
                        StreamReply::Refused { code: 404, message: "no such container".into() };
                    sender.json(&refused).await.expect("sends");
                }
            }
            let _ = sender.finish().await;
        }
    });
    let stream =
        |what| PodStream { namespace: "ns".into(), pod: "p".into(), uid: String::new(), what };
    let mut forward = nodes
        .open("n1", stream(StreamKind::Forward { port: 80, reset_is_end: false }))
        .await
        .expect("opens");
    forward.write_all(b"hello").await.expect("sends");
    forward.shutdown().await.expect("ends");
    let mut heard = String::new();
    forward.read_to_string(&mut heard).await.expect("reads");
    assert_eq!(heard, "heard hello");
    let attach = StreamKind::Attach { container: "c".into(), stdin: false, tty: false };
    let refused =
        nodes.open("n1", stream(attach)).await.map(|_| ()).expect_err("no such container");
    assert_eq!((refused.code, refused.message.as_str()), (404, "no such container"));
    let absent = nodes
        .open("n9", stream(StreamKind::Forward { port: 80, reset_is_end: false }))
        .await
        .map(|_| ())
        .expect_err("no session");
    assert_eq!(absent.code, 503);
}

#[tokio::test]
async fn a_connection_for_streams_is_no_session_and_needs_its_node() {
    let member = Member::standalone();
    let nodes = running(Nodes::new(member.clone(), "m1", None));
    let first = json!(FromNode::ForStreams);
    let early = Agent::connect_with(&nodes, "n1", &first).await;
    assert!(early.session.closed().await.to_string().contains("has not registered"));

    let node = json!({"apiVersion": "v1", "kind": "Node", "metadata": {"name": "n1"}});
    let key = put(&member, "nodes", node).await;
    let mut agent = Agent::connect_with(&nodes, "n1", &first).await;
    assert_matches!(agent.receiver.json().await, Ok(Some(StreamReply::Ready)));
    assert_eq!(nodes.count(), 0);

    write(&member, Write { key, condition: Condition::Exists, change: Change::Delete }).await;
    assert!(agent.session.closed().await.to_string().contains("the node is refused"));
}

#[tokio::test]
async fn the_streams_of_one_namespace_do_not_block_another() {
    let nodes = running(Nodes::new(Member::standalone(), "m1", None));
    let mut agent = Agent::connect(&nodes, "n1", 0).await;
    agent.receive_all(&["welcome full=true", "through"]).await;
    let session = agent.session.clone();
    let (accepted, mut at_node) = tokio::sync::mpsc::unbounded_channel();
    rt::spawn("agent", async move {
        while let Ok((mut sender, receiver)) = session.accept().await {
            sender.json(&StreamReply::Ready).await.expect("sends");
            accepted.send((sender, receiver)).expect("the test keeps the stream");
        }
    });
    let open = |namespace: &str| {
        let namespace = namespace.into();
        let what = StreamKind::Forward { port: 80, reset_is_end: false };
        nodes.open("n1", PodStream { namespace, pod: "p".into(), uid: String::new(), what })
    };
    let mut first = Vec::new();
    for _ in 0..POD_STREAMS_MAX {
        first.push(open("first").await.expect("opens"));
    }
    assert_eq!(open("first").await.err().map(|status| status.code), Some(503));

    assert!(open("second").await.is_ok());
    let (_sender, mut oldest) = at_node.recv().await.expect("a stream");
    let ended = rt::timeout(Duration::from_secs(60), oldest.read_to_end(&mut Vec::new())).await;
    assert_matches!(
        ended,
        Some(Err(_)),
        "the oldest stream is reset although its client does not read"
    );
    assert!(first[0].read_u8().await.is_err());

    // Followed logs have their own slots, of which a tenant gets only its share.
    let follow = |namespace: &str| {
        let namespace = namespace.into();
        let what = StreamKind::Logs {
            container: "c".into(),
            follow: true,
            previous: false,
            timestamps: false,
            tail_lines: None,
            since_seconds: None,
            since_time: None,
            limit_bytes: None,
        };
        nodes.open("n1", PodStream { namespace, pod: "p".into(), uid: String::new(), what })
    };
    let mut collected = Vec::new();
    for _ in 0..330 {
        collected.push(follow("first").await.expect("opens"));
    }
    let mut hostile = Vec::new();
    while let Ok(stream) = follow("hostile").await {
        hostile.push(stream);
    }
    assert_eq!(hostile.len(), FOLLOWED_LOGS_MAX - collected.len());
    for stream in collected.iter_mut().chain(&mut first[1..]) {
        stream.write_u8(0).await.expect("the stream is still open");
    }
}

#[tokio::test]
async fn a_node_becomes_unknown_without_its_session_or_when_its_lease_expires() {
    let member = Member::standalone();
    let stop = Stop::default();
    let nodes = Nodes::new(member.clone(), "m1", None);
    let watching = rt::spawn("nodes", nodes.clone().run(stop.clone()));
    let node = |name| serde_json::from_str(node_object(name).get()).expect("JSON");
    let kubelet = put(&member, "nodes", node("k1")).await;
    let dead = put(&member, "nodes", node("k2")).await;
    for (name, seconds) in [("k1", 600), ("k2", 0)] {
        let lease = json!({
            "apiVersion": "coordination.k8s.io/v1", "kind": "Lease",
            "metadata": {"namespace": "kube-node-lease", "name": name},
            "spec": {"leaseDurationSeconds": seconds, "renewTime": "2000-01-01T00:00:00.000000Z"},
        });
        put(&member, "leases.coordination.k8s.io", lease).await;
    }
    let refusal = nodes.metrics("k1", "/metrics").await.expect_err("no agent");
    assert!(refusal.message.contains("kubelets are not supported"), "{}", refusal.message);
    let mut agent = Agent::connect(&nodes, "n1", 0).await;
    agent.receive_all(&["welcome full=true", "through"]).await;
    agent.send(FromNode::Register { object: node_object("n1") }).await;
    agent.receive_all(&["set nodes n1", "through"]).await;
    let ready = |key: &ObjectKey| {
        member.view().get_key(key).expect("there").value()["status"]["conditions"][0]["status"]
            .clone()
    };
    let key = ObjectKey::new("nodes", "", "n1");
    rt::sleep(NODE_GRACE + NODE_POLL * 2).await;
    assert_eq!(ready(&key), "True", "a node with a session keeps its reported conditions");
    for _ in 0..60 {
        if ready(&dead) == "True" {
            rt::sleep(NODE_POLL).await;
        }
    }
    assert_eq!(ready(&dead), "Unknown");
    let quiet = member.view().revision();
    drop(agent);
    let began = rt::now();
    while ready(&key) != "Unknown" {
        assert!(rt::now().since(began) < NODE_GRACE + NODE_POLL * 3, "it is never called Unknown");
        rt::sleep(Duration::from_millis(50)).await;
    }
    assert!(rt::now().since(began) > NODE_GRACE - NODE_POLL);
    assert_eq!(ready(&kubelet), "True");
    rt::sleep(NODE_POLL * 2).await;
    assert_eq!(member.view().revision(), quiet.next(), "the condition is written once");
    stop.stop();
    watching.await.expect("no panic");
}

#[tokio::test]
async fn a_node_reports_the_usage_of_its_own_pods_only() {
    let member = Member::standalone();
    let nodes = running(Nodes::new(member.clone(), "m1", None));
    put(&member, "nodes", json!({"apiVersion": "v1", "kind": "Node", "metadata": {"name": "n1"}}))
        .await;
    let mut report = UsageReport::default();
    let mut subjects = Vec::new();
    for (name, node, containers) in
        [("mine", "n1", 1), ("theirs", "n2", 1), ("oversized", "n1", 1_000)]
    {
        let key = put(&member, "pods", pod(name, node)).await;
        let pod = member.view().get_key(&key).cloned().expect("written");
        let containers = vec![("c".into(), Usage::default()); containers];
        report.pods.insert(pod.uid.to_string(), Sample { containers, ..Sample::default() });
        subjects.push(UsageSubject::of(&pod));
    }
    let revision = member.view().revision();
    let mut agent = Agent::connect(&nodes, "n1", 0).await;
    agent.send(FromNode::Usage(report)).await;
    agent.send(FromNode::Ping { sent: 1 }).await;
    while agent.receive().await != "pong 1" {}
    let samples = nodes.samples(&subjects).await.expect("the member leads");
    assert_eq!(samples.iter().map(Option::is_some).collect::<Vec<_>>(), [true, false, false]);
    assert_eq!(member.view().revision(), revision);
}

#[tokio::test]
async fn a_secret_that_was_left_out_is_sent_when_its_key_has_arrived() {
    let _marks = model::marks::ExpectedMarks::new(&["node-feed-restarted-for-new-key"]);
    let member = Member::standalone();
    let keys = Keys::default();
    let nodes = running(Nodes::new(member.clone(), "m1", None).opening(keys.clone()));
    let encryption_key = EncryptionKey::generate();
    let key = ObjectKey::new("secrets", "ns", "password");
    let secret = json!({
        "apiVersion": "v1", "kind": "Secret",
        "metadata": {"namespace": "ns", "name": "password"}, "data": {"a": "YQ=="},
    });
    let plain = api::kinds::body("secrets", &secret).expect("a body");
    let change = Change::Put(encryption_key.seal(&key, &plain).expect("it is small"));
    write(&member, Write { key, condition: Condition::Absent, change }).await;
    let mut reader = pod("reader", "n1");
    reader["spec"]["containers"][0]["envFrom"] = json!([{"secretRef": {"name": "password"}}]);
    put(&member, "pods", reader).await;

    let mut agent = Agent::connect(&nodes, "n1", 0).await;
    agent.receive_all(&["welcome full=true"]).await;
    // The feed waits this long for the key, and then goes on without the Secret.
    rt::sleep(control::limits::REQUEST_TIMEOUT).await;
    agent.receive_all(&["set pods reader", "through"]).await;

    keys.set([std::sync::Arc::new(encryption_key)]);
    // Any change wakes the feed before its timer does.
    agent.send(FromNode::Register { object: node_object("n1") }).await;
    assert!(agent.receive().await.starts_with("welcome"));
    loop {
        match agent.receive().await.as_str() {
            "set secrets password" => break,
            other => assert_ne!(other, "through", "the Secret is still left out"),
        }
    }
}
