//! Tests the agent with a real runtime and real volumes against a scripted member.

use crate::runtime_fixture::RuntimeFixture;
use futures::future::{Either, select};
use link::error::LinkError;
use link::memory::pair;
use link::message::{FromNode, ToNode};
use link::peer::Peer;
use link::session::{BoxFuture, Session};
use link::sessions::{IncomingSession, Sessions};
use node::agent::machine::Machine;
use node::agent::{Agent, AgentParts};
use node::dns::NoDns;
use node::network::routes::NoRoutes;
use node::runtime::Runtime;
use node::volume::Volumes as _;
use node_linux::host::HostMeter;
use node_linux::service_proxy::userspace::Userspace;
use node_linux::state_file::DiskStateFile;
use node_linux::volume::Directory;
use serde_json::{Value, json};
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

fn agent(
    fixture: &RuntimeFixture,
    runtime: Arc<dyn Runtime>,
) -> (Agent, UnboundedReceiver<Session>) {
    let (dialled, sessions) = unbounded_channel();
    let agent = Agent::new(AgentParts {
        node: "n".into(),
        members: vec!["m".into()],
        sessions: Arc::new(Members(dialled)),
        state_file: Arc::new(DiskStateFile::new(fixture.dir())),
        machine: Machine::default(),
        meter: Arc::new(HostMeter { dir: fixture.dir().into() }),
        runtime,
        network: None,
        services: Arc::new(Userspace::new()),
        routes: Arc::new(NoRoutes),
        names: Arc::new(NoDns),
        volumes: Arc::new(Directory::new(&fixture.dir().join("volumes"))),
        drivers: Vec::new(),
        logs: fixture.dir().join("logs"),
    });
    (agent, sessions)
}

fn set(resource: &str, object: &Value) -> ToNode {
    ToNode::Set {
        resource: resource.into(),
        object: serde_json::value::to_raw_value(object).expect("JSON"),
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn files_of_the_downward_api_follow_the_pods_labels() {
    let fixture = match RuntimeFixture::process() {
        Ok(fixture) => fixture,
        Err(error) => return eprintln!("SKIPPED: {error}"),
    };
    let runtime: Arc<dyn Runtime> = fixture.open().await.expect("opens").into();
    let (agent, mut sessions) = agent(&fixture, runtime.clone());
    let member = async {
        let session = sessions.recv().await.expect("a session");
        let (mut sender, mut receiver) = session.accept().await.expect("a stream");
        assert!(matches!(receiver.json().await, Ok(Some(FromNode::Hello { .. }))));
        let welcome = ToNode::Welcome {
            member: "m".into(),
            full: true,
            cluster_domain: "cluster.local".into(),
        };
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
        let node = json!({
            "metadata": {"name": "n"},
            "status": {"allocatable": {"cpu": "1", "memory": "1Gi", "pods": "1"}},
        });
        for message in
            [welcome, set("nodes", &node), set("pods", &pod), ToNode::Through { revision: 1 }]
        {
            sender.json(&message).await.expect("sends");
        }
        let labels = fixture.dir().join("volumes/labels-1/info/labels");
        let first = wait_for_text(&labels, "a=\"1\"").await;
        pod["metadata"]["labels"]["a"] = "2".into();
        sender.json(&set("pods", &pod)).await.expect("sends");
        (first, wait_for_text(&labels, "a=\"2\"").await)
    };
    let shown = match select(pin!(member), pin!(agent.run())).await {
        Either::Left((shown, _)) => shown,
        Either::Right(_) => (false, false),
    };
    for view in runtime.list(Some("labels-1")).await.expect("lists") {
        runtime.remove_sandbox(&view.id).await.expect("removes");
    }
    let volumes = Directory::new(&fixture.dir().join("volumes"));
    volumes.remove("labels-1").and_then(|()| volumes.release()).expect("unmounts");
    assert_eq!(shown, (true, true), "the first labels, and the changed ones");
}

/// Whether the file has this text within 10 s.
async fn wait_for_text(file: &Path, text: &str) -> bool {
    for _ in 0..400 {
        if std::fs::read_to_string(file).is_ok_and(|found| found == text) {
            return true;
        }
        rt::sleep(Duration::from_millis(25)).await;
    }
    false
}
