//! Starts the hollow nodes. Each role has its own threads, so that a busy agent delays neither the
//! protocol nodes nor the probes.
use super::objects::{self, PROBE_NAMESPACE, READINESS_NAME};
use super::plan::{NodeRole, PlannedNode, ScalePlan};
use super::protocol_node::ProtocolNode;
use super::tally::Tally;
use api::pod_range::Cidr;
use api::typed::ConditionStatus;
use api::typed::core_v1::Node;
use cli::commands::up::layout::Layout;
use cli::failure::Failure;
use control::directory::{Credentials, Directory};
use link::error::LinkError;
use link::quic::Endpoint;
use node::service_proxy::table::{PortTable, ServicePort};
use node::service_proxy::{ProxyFuture, ServiceProxy, UnservedPort};
use pki::authority::{Authority, CertificateSubject};
use std::cell::RefCell;
use std::mem::ManuallyDrop;
use std::net::Ipv4Addr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use tokio::runtime::{Handle, Runtime};

/// Enough that one of them has its session with a follower.
const PROBE_CANDIDATES: usize = 16;

pub(super) struct Fleet {
    authority: Arc<Authority>,
    members: Arc<[String]>,
    tally: Arc<Tally>,
    /// The nodes that can take the pod of the readiness probe, and the one that has it.
    pub(super) probe_candidates: Vec<String>,
    pub(super) probe_host: RefCell<String>,
    /// One for each agent.
    pub(super) proxies: Arc<[Arc<RecordingProxy>]>,
    /// The nodes run until the process ends.
    agent_threads: ManuallyDrop<Runtime>,
    protocol_threads: ManuallyDrop<Runtime>,
    remote_threads: RefCell<Option<ManuallyDrop<Runtime>>>,
}

/// Records whether an agent has an endpoint for the Service of the readiness probe.
#[derive(Default)]
pub(super) struct RecordingProxy {
    pub(super) node: String,
    pub(super) has_endpoint: AtomicBool,
}

impl ServiceProxy for RecordingProxy {
    fn apply<'a>(&'a self, table: &'a [ServicePort]) -> ProxyFuture<'a, Vec<UnservedPort>> {
        let service = format!("{PROBE_NAMESPACE}/{READINESS_NAME}");
        let found = table.iter().any(|port| port.service == service && !port.endpoints.is_empty());
        self.has_endpoint.store(found, Ordering::Relaxed);
        Box::pin(async { Ok(Vec::new()) })
    }

    fn update<'a>(&'a self, changed: &'a PortTable) -> ProxyFuture<'a, Vec<UnservedPort>> {
        match changed.get(&format!("{PROBE_NAMESPACE}/{READINESS_NAME}")) {
            Some(ports) => self.apply(ports),
            None => Box::pin(async { Ok(Vec::new()) }),
        }
    }

    fn remove(&self) -> ProxyFuture<'_> {
        Box::pin(async { Ok(()) })
    }

    fn set_pod_ranges(&self, _: &[Cidr]) {}

    fn name(&self) -> &'static str {
        "hollow"
    }
}

impl Fleet {
    pub(super) fn new(
        plan: &ScalePlan,
        layout: &Layout,
        tally: Arc<Tally>,
    ) -> Result<Self, Failure> {
        let proxy =
            |node: &PlannedNode| RecordingProxy { node: node.name.clone(), ..Default::default() };
        let candidates = plan.with_role(NodeRole::Protocol).take(PROBE_CANDIDATES);
        Ok(Self {
            authority: authority(layout)?,
            members: (1..=layout.members).map(|number| layout.link(number)).collect(),
            tally,
            probe_candidates: candidates.map(|node| node.name.clone()).collect(),
            probe_host: RefCell::default(),
            proxies: plan.with_role(NodeRole::Agent).map(proxy).map(Arc::new).collect(),
            agent_threads: threads("agents")?,
            protocol_threads: threads("protocol-nodes")?,
            remote_threads: RefCell::new(Some(threads("remote-nodes")?)),
        })
    }

    /// Starts nodes of one role, which share a socket. `first` is the index of the first in the
    /// plan.
    pub(super) fn start(&self, first: usize, nodes: &[PlannedNode]) -> Result<(), Failure> {
        let threads = self.threads_of(nodes[0].role);
        let _entered = threads.enter();
        let endpoints = self.endpoints(nodes).map_err(|error| {
            let what = format!("cannot start the node {}: {error}", nodes[0].name);
            Failure::new(what, "check the limit on open files, and that 127.0.0.0/8 is local")
        })?;

        for (index, (node, endpoint)) in (first..).zip(nodes.iter().zip(endpoints)) {
            if node.role == NodeRole::Agent {
                self.start_agent(node, endpoint, self.proxies[index].clone());
                continue;
            }
            let readiness = self
                .probe_candidates
                .contains(&node.name)
                .then(|| self.tally.is_unready.subscribe());
            let node = ProtocolNode::new(node.clone(), self.tally.clone(), readiness);
            rt::spawn("protocol node", node.run(endpoint, self.members.clone()));
        }
        Ok(())
    }

    /// Stops the remote nodes. They send no further packet, so the leader must notice the silence.
    pub(super) fn cut_off(&self) {
        if let Some(threads) = self.remote_threads.take() {
            ManuallyDrop::into_inner(threads).shutdown_background();
        }
    }

    fn threads_of(&self, role: NodeRole) -> Handle {
        match role {
            NodeRole::Agent => self.agent_threads.handle().clone(),
            NodeRole::Protocol => self.protocol_threads.handle().clone(),
            NodeRole::Remote => {
                let threads = self.remote_threads.borrow();
                threads.as_ref().expect("nodes start before they are cut off").handle().clone()
            }
        }
    }

    /// A member shares its handshakes between addresses, so each socket has its own.
    fn endpoints(&self, nodes: &[PlannedNode]) -> Result<Vec<Endpoint>, LinkError> {
        let issue = |node: &PlannedNode| {
            let subject = CertificateSubject::NewNode { name: node.name.clone() };
            let key = pki::authority::Key::generate()?;
            let join = ["rutter:join:bench@0".to_owned()];
            Ok::<_, LinkError>(pki::authority::Identity {
                certificate_pem: self.authority.sign_with(
                    &subject,
                    &join,
                    &key.public_pem,
                    rt::wall(),
                )?,
                authority_pem: self.authority.certificate_pem().to_owned(),
                key_pem: key.private_pem,
            })
        };
        let identities = nodes.iter().map(issue).collect::<Result<Vec<_>, _>>()?;
        let [.., third, fourth] = nodes[0].address.octets();
        Endpoint::dial_many((Ipv4Addr::new(127, 1, third, fourth), 0).into(), &identities)
    }

    fn start_agent(&self, node: &PlannedNode, endpoint: Endpoint, proxy: Arc<RecordingProxy>) {
        let node = objects::node(node, ConditionStatus::False, "");
        let members = self.members.to_vec();
        rt::spawn("hollow node", async move {
            let node = Node::new(&node);
            let sessions = Arc::new(endpoint);
            let run_time = node::hollow::RunTime::default();
            let agent = node::hollow::agent(node, &[], run_time, members, sessions, Some(proxy));
            agent.await.run().await;
        });
    }
}

fn authority(layout: &Layout) -> Result<Arc<Authority>, Failure> {
    let unreadable = |why: &dyn std::fmt::Display| {
        let what = format!("cannot read the CA from the first member's directory: {why}");
        Failure::new(what, "give --program a version that is not newer than this one")
    };
    match Directory::open(&layout.member_dir(1)).and_then(|directory| directory.identity("m1")) {
        Ok(Some((_, Credentials::Authority(authority)))) => Ok(authority),
        Ok(_) => Err(unreadable(&"it has none")),
        Err(error) => Err(unreadable(&error)),
    }
}

fn threads(name: &str) -> Result<ManuallyDrop<Runtime>, Failure> {
    let mut builder = tokio::runtime::Builder::new_multi_thread();
    builder.enable_all().thread_name(name).thread_stack_size(api::expressions::STACK_BYTES);
    builder.build().map(ManuallyDrop::new).map_err(|error| {
        Failure::new(format!("cannot start threads: {error}"), "check the limit on threads")
    })
}
