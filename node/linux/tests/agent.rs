//! Tests the agent with a real runtime and real volumes against a scripted member.

use crate::registry;
use crate::runtime_fixture::RuntimeFixture;
use base64::Engine as _;
use futures::future::{Either, select};
use link::error::LinkError;
use link::memory::pair;
use link::peer::Peer;
use link::session::{BoxFuture, Receiver, Sender, Session};
use link::sessions::{IncomingSession, Sessions};
use messages::{Features, FromNode, ToNode};
use node::agent::machine::Machine;
use node::agent::{Agent, AgentParts, KnownMembers};
use node::dns::NoDns;
use node::network::routes::NoRoutes;
use node::runtime::Runtime;
use node::volume::Volumes as _;
use node_linux::meter::HostMeter;
use node_linux::service_proxy::userspace::Userspace;
use node_linux::state_file::DiskStateFile;
use node_linux::volume::Directory;
use serde_json::{Value, json};
use std::assert_matches;
use std::path::Path;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};

/// Accepts the agent's connections and passes the member's end of each session to the test.
struct Members(UnboundedSender<Session>);

impl Sessions for Members {
    fn connect<'a>(&'a self, _: &'a str) -> BoxFuture<'a, Result<Session, LinkError>> {
        let (node, member) = pair(Peer::Node("n".into()), Peer::Member("m".into()));
        let sent = self.0.send(member).map_err(|_| LinkError::Closed("the test has ended".into()));
        Box::pin(async move { sent.map(|()| node) })
    }

    fn accept(&self) -> BoxFuture<'_, Option<IncomingSession>> {
        Box::pin(async { None })
    }
}

async fn agent(
    fixture: &RuntimeFixture,
    runtime: Arc<dyn Runtime>,
) -> (Agent, UnboundedReceiver<Session>) {
    let (dialled, sessions) = unbounded_channel();
    let agent = Agent::new(AgentParts {
        node: "n".into(),
        members: KnownMembers::load(
            vec!["m".into()],
            Arc::new(DiskStateFile::new(&fixture.dir().join("members"))),
        )
        .await,
        sessions: Arc::new(Members(dialled)),
        state_file: Arc::new(DiskStateFile::new(fixture.dir())),
        cluster_file: None,
        machine: Machine::default(),
        meter: Arc::new(HostMeter::new(fixture.dir(), fixture.dir(), fixture.dir())),
        runtime,
        network: None,
        services: Arc::new(Userspace::new()),
        routes: vec![Arc::new(NoRoutes)],
        names: Arc::new(NoDns),
        policies: None,
        volumes: Arc::new(Directory::new(fixture.dir())),
        drivers: Vec::new(),
        plugins: Default::default(),
        devices: None,
        pull_records: node::agent::PullRecords::default(),
        logs: fixture.dir().join("logs"),
    });
    (agent, sessions)
}

fn welcome() -> ToNode {
    ToNode::Welcome {
        generation: 0,
        member: "m".into(),
        full: true,
        cluster_domain: "cluster.local".into(),
        features: Features::supported(),
    }
}

fn set(resource: &str, object: &Value) -> ToNode {
    ToNode::Set {
        resource: resource.into(),
        object: serde_json::value::to_raw_value(object).expect("JSON"),
    }
}

/// Runs an agent that has one pod until `test` ends, and then removes the pod.
async fn with_pod<T>(
    fixture: &RuntimeFixture,
    pod: &Value,
    test: impl AsyncFnOnce(&mut Sender, &mut Receiver) -> T,
) -> T {
    let runtime: Arc<dyn Runtime> = fixture.open().await.expect("opens").into();
    let (agent, mut sessions) = agent(fixture, runtime.clone()).await;
    let member = async {
        let session = sessions.recv().await.expect("a session");
        let (mut sender, mut receiver) = session.accept().await.expect("a stream");
        assert_matches!(receiver.json().await, Ok(Some(FromNode::Hello { .. })));
        let node = json!({
            "metadata": {"name": "n"},
            "status": {"allocatable": {"cpu": "1", "memory": "1Gi", "pods": "1"}},
        });
        for message in [
            welcome(),
            set("nodes", &node),
            set("pods", pod),
            ToNode::Through { revision: 1, position: None },
        ] {
            sender.json(&message).await.expect("sends");
        }
        test(&mut sender, &mut receiver).await
    };
    let result = match select(pin!(member), pin!(agent.run())).await {
        Either::Left((result, _)) => result,
        Either::Right(_) => panic!("the agent has stopped"),
    };

    let uid = pod["metadata"]["uid"].as_str().expect("a uid");
    remove_sandboxes(&*runtime).await;
    let volumes = Directory::new(fixture.dir());
    volumes.remove(uid).and_then(|()| volumes.release()).expect("unmounts");
    result
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn files_of_the_downward_api_follow_the_pods_labels() {
    let Some(fixture) = RuntimeFixture::process() else { return };
    let mut pod = json!({
        "metadata": {"namespace": "d", "name": "p", "uid": "labels-1", "labels": {"a": "1"}},
        "spec": {
            "containers": [{
                "name": "c", "image": "localhost/none:1", "imagePullPolicy": "Never",
            }],
            "volumes": [{
                "name": "info",
                "downwardAPI": {
                    "items": [{"path": "labels", "fieldRef": {"fieldPath": "metadata.labels"}}]
                },
            }],
        },
    });
    let first_version = pod.clone();
    let shown = with_pod(&fixture, &first_version, async |sender, receiver| {
        // The volume comes before the sandbox, whose creation must not outlast the test.
        assert!(reports_missing_image(receiver, 60).await);
        let labels = fixture
            .dir()
            .join("kubelet/pods/labels-1/volumes/kubernetes.io~downward-api/info/labels");
        let first = wait_for_text(&labels, "a=\"1\"").await;
        pod["metadata"]["labels"]["a"] = "2".into();
        sender.json(&set("pods", &pod)).await.expect("sends");
        (first, wait_for_text(&labels, "a=\"2\"").await)
    });
    assert_eq!(shown.await, (true, true), "the first labels, and the changed ones");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_probe_warning_becomes_an_event_and_actions_log_their_result_in_a_span() {
    let Some(fixture) = RuntimeFixture::process() else { return };
    // Actions run on other threads, so the subscriber must be global.
    let log = fixture.dir().join("agent.log");
    let writer = Arc::new(std::fs::File::create(&log).expect("a file"));
    tracing_subscriber::fmt()
        .with_env_filter("node=debug")
        .with_ansi(false)
        .with_writer(writer)
        .init();

    let server = tokio::net::TcpListener::bind("127.0.0.1:0").await.expect("listens");
    let get = json!({"host": "127.0.0.1", "port": server.local_addr().expect("an address").port()});
    rt::spawn("server", async move {
        while let Ok((stream, _)) = server.accept().await {
            let redirect = hyper::service::service_fn(async |_| {
                hyper::Response::builder()
                    .status(302)
                    .header("location", "http://elsewhere/")
                    .body("moved".to_owned())
            });
            let builder = hyper::server::conn::http1::Builder::new();
            rt::spawn(
                "connection",
                builder.serve_connection(hyper_util::rt::TokioIo::new(stream), redirect),
            );
        }
    });
    let pod = json!({
        "metadata": {"namespace": "d", "name": "probed", "uid": "probed-1"},
        "spec": {"containers": [{
            "name": "c", "image": fixture.image(), "command": ["/bin/sleep", "600"],
            "readinessProbe": {"httpGet": get, "timeoutSeconds": 60},
        }]},
    });
    let seen = with_pod(&fixture, &pod, async |sender, receiver| {
        let warning = async {
            loop {
                match receiver.json().await.expect("reads").expect("a message") {
                    FromNode::Event { object } if object.get().contains("\"ProbeWarning\"") => {
                        return object;
                    }
                    FromNode::Ping { sent } => {
                        sender.json(&ToNode::Pong { sent }).await.expect("sends")
                    }
                    _ => {}
                }
            }
        };
        rt::timeout(Duration::from_secs(60), warning).await
    });
    let event = seen.await.expect("the Event ProbeWarning");
    let message = "Readiness probe warning: Probe terminated redirects, Response body: moved";
    assert!(event.get().contains(message), "{event}");

    let log = std::fs::read_to_string(log).expect("the log");
    let span = r#"pod action{pod="d/probed" action="start container" container="c"}"#;
    assert!(
        log.lines().any(|line| line.contains(span) && line.contains("finished result=Started")),
        "{log}"
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_pod_without_the_pull_secret_cannot_use_a_private_image_of_the_node() {
    let Some(fixture) = RuntimeFixture::process() else { return };
    let address = registry::registry(registry::image("app"), true).await;
    let runtime: Arc<dyn Runtime> = fixture.open().await.expect("opens").into();
    let (agent, mut sessions) = agent(&fixture, runtime.clone()).await;

    let login = json!({&address: {"username": "ann", "password": "secret"}}).to_string();
    let secret = json!({
        "kind": "Secret", "metadata": {"namespace": "d", "name": "login", "uid": "s"},
        "type": "kubernetes.io/dockercfg",
        "data": {".dockercfg": base64::engine::general_purpose::STANDARD.encode(login)},
    });
    let node = json!({
        "metadata": {"name": "n"},
        "status": {"allocatable": {"cpu": "1", "memory": "1Gi", "pods": "9"}},
    });
    let table = [
        ("first", vec![json!({"name": "login"})], "IfNotPresent", "Successfully pulled"),
        ("second", vec![json!({"name": "login"})], "Never", "already present"),
        ("stranger", Vec::new(), "IfNotPresent", "add an imagePullSecret"),
        ("never", Vec::new(), "Never", "is not present"),
    ];
    let member = async {
        let session = sessions.recv().await.expect("a session");
        let (mut sender, mut receiver) = session.accept().await.expect("a stream");
        for message in [welcome(), set("nodes", &node), set("secrets", &secret)] {
            sender.json(&message).await.expect("sends");
        }
        for (revision, (name, secrets, policy, expected)) in (1..).zip(&table) {
            let container = json!({
                "name": "c", "image": format!("{address}/app:1"), "imagePullPolicy": policy,
            });
            let pod = json!({
                "metadata": {"namespace": "d", "name": name, "uid": name},
                "spec": {"containers": [container], "imagePullSecrets": secrets},
            });
            for message in [set("pods", &pod), ToNode::Through { revision, position: None }] {
                sender.json(&message).await.expect("sends");
            }
            let outcome = loop {
                let message: Option<Value> = receiver.json().await.expect("a message");
                let text = message.expect("the session stays open").to_string();
                let mut outcomes = table.iter().map(|row| row.3);
                match outcomes.find(|outcome| text.contains(outcome)) {
                    Some(outcome) if text.contains(&format!("\"{name}\"")) => break outcome,
                    _ => {}
                }
            };
            assert_eq!(outcome, *expected, "{name}");
        }
    };
    let member = pin!(member);
    let agent = pin!(agent.run());
    let ended = rt::timeout(Duration::from_secs(120), select(member, agent)).await;
    remove_sandboxes(&*runtime).await;
    assert!(matches!(ended, Some(Either::Left(_))), "a pod has no event about its image");
}

/// The new session's log may come from a recovery that has taken back the reason for a status.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_new_session_gets_no_status_before_it_has_sent_all_pods() {
    let Some(fixture) = RuntimeFixture::process() else { return };
    let pod = json!({
        "metadata": {"namespace": "d", "name": "p", "uid": "held-1"},
        "spec": {"containers": [{
            "name": "c", "image": "localhost/none:1", "imagePullPolicy": "Never",
        }]},
    });
    let seen = with_pod(&fixture, &pod, async |sender, receiver| {
        let first = reports_missing_image(receiver, 60).await;
        for message in [welcome(), set("pods", &pod)] {
            sender.json(&message).await.expect("sends");
        }
        let early = reports_missing_image(receiver, 2).await;
        sender.json(&ToNode::Through { revision: 2, position: None }).await.expect("sends");
        (first, early, early || reports_missing_image(receiver, 60).await)
    });
    assert_eq!(seen.await, (true, false, true));
}

/// Whether the agent sends the status `ErrImageNeverPull` in time. The pod then has its sandbox.
async fn reports_missing_image(receiver: &mut Receiver, seconds: u64) -> bool {
    let reading = async {
        loop {
            if let Some(FromNode::Status { status, .. }) = receiver.json().await.expect("reads")
                && status.get().contains("ErrImageNeverPull")
            {
                return;
            }
        }
    };
    rt::timeout(Duration::from_secs(seconds), reading).await.is_some()
}

/// Removes all sandboxes. An action that the agent has begun can still add a file to one.
async fn remove_sandboxes(runtime: &dyn Runtime) {
    for view in runtime.list(None).await.expect("lists") {
        testing::eventually_async("the sandbox is removed", || runtime.remove_sandbox(&view.id))
            .await;
    }
}

/// Whether the file has this text within about 50 s.
async fn wait_for_text(file: &Path, text: &str) -> bool {
    for _ in 0..2_000 {
        if std::fs::read_to_string(file).is_ok_and(|found| found == text) {
            return true;
        }
        rt::sleep(Duration::from_millis(25)).await;
    }
    false
}
