//! The node agent, Rutter's kubelet: joins the cluster, keeps a session with a member, and runs the
//! pods that are bound to its node. Running pods are not affected when the session or this process
//! ends. The agent needs no open port.
//!
//! # How it works
//!
//! [`Agent::run`] drives two halves, which exchange messages through two queues:
//!
//! - The connection (`session.rs`) finds a member, passes messages in both directions, and finds
//!   another member when the session ends. It decides nothing about pods.
//! - The sync loop (`sync_loop.rs`) owns all state: the objects that members have sent, and what it
//!   has observed of each pod. It asks the pure functions of [`crate::pod`] what to do, and runs
//!   each resulting call in a task of its own. Start reading there.
//!
//! All I/O goes through the interfaces in [`AgentParts`], so the simulator runs the same code.
//!
//! # What must stay true
//!
//! - The sync loop works without a session. Probes, restarts and evictions need no member.
//! - The agent can be killed at any moment. The next agent learns from the runtime which containers
//!   run, and continues with them.
//! - A pod that the agent does not know is removed only after a member has sent all objects,
//!   because it may otherwise be a pod whose object has not arrived yet.
mod actions;
mod claims;
mod clock;
mod consumption;
mod context;
mod events;
mod eviction_manager;
mod fact_sampler;
mod health;
mod image_collection;
mod known_members;
mod listing;
mod loop_event;
pub mod machine;
pub mod metrics;
mod network_sync;
mod network_worker;
mod node_address;
mod node_object;
mod node_settings;
mod object_cache;
mod object_updates;
mod observe;
mod offline;
mod orphan_worker;
mod orphans;
mod outbox;
mod pod_manager;
mod pod_state;
mod pod_worker;
mod policy_sync;
mod predecessors;
pub mod pressure;
mod pull_records;
mod registration;
mod resolver;
pub mod resource_settings;
mod restored;
mod restrictions;
mod save_schedule;
mod saved_state;
mod second_writer;
mod service_cache;
mod service_sync;
mod session;
mod shortage_history;
mod shutdown;
mod signal;
mod state_file_sync;
mod status_manager;
mod sync_loop;
mod tokens;
mod usage;
mod volume_manager;
mod volume_requests;
mod volume_upkeep;
mod volumes_in_use;

pub use actions::{PodInterfaces, RemoveError};
pub use known_members::KnownMembers;
pub use node_address::NodeAddress;
pub use node_settings::{CloudController, NodeSettings, NodeTaint};
pub use pull_records::{ImageSharing, PullRecords};
pub use session::dial::{Dialled, MemberSearch, shuffled};
pub use session::identity::{IdentityError, IdentityFiles, IdentityStore, NodeIdentity};
pub use session::known_log::GenerationFile;
pub use session::monitor::SessionMonitor;
pub use session::renewal::{Renewal, join_cluster};

use crate::devices::Devices;
use crate::dns::ClusterDns;
use crate::kubelet_port::KubeletPort;
use crate::limits::MESSAGE_QUEUE_MAX;
use crate::network::PodNetwork;
use crate::network::checks::{NetworkCheck, PathState};
use crate::network::policy::PolicyFilter;
use crate::network::routes::Routes;
use crate::runtime::Runtime;
use crate::service_proxy::ServiceProxy;
use crate::state_file::StateFile;
use crate::streams::{MemberDialer, StreamServices};
use crate::volume::Volumes;
use crate::volume::driver::VolumeDriver;
use crate::volume::plugin_volumes::PluginVolumes;
use futures::FutureExt as _;
use futures::future::BoxFuture;
use health::HealthUpdate;
use link::error::LinkError;
use link::sessions::Sessions;
use loop_event::LoopEvent;
use machine::Machine;
use messages::{Features, FromNode, ToNode};
use network_sync::NetworkInterfaces;
use node_address::CurrentAddress;
use offline::{OfflineEvent, StateFiles};
use pressure::ResourceMeter;
use rt::IgnoreError as _;
use session::known_log::KnownLog;
use session::{Seen, SessionEnd, run_session};
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use sync_loop::SyncLoop;
use tokio::sync::mpsc::{self, UnboundedReceiver, UnboundedSender};
use tokio::sync::oneshot;

/// The settings and interfaces from which [`Agent::new`] builds an agent.
pub struct AgentParts {
    /// The node name, as in the node's certificate.
    pub node: String,
    pub members: KnownMembers,
    pub sessions: Arc<dyn Sessions>,
    pub state_file: Arc<dyn StateFile>,
    /// Holds the Services, slices and routes of a large cluster. `None`: they are not saved.
    pub cluster_file: Option<Arc<dyn StateFile>>,
    pub machine: Machine,
    pub meter: Arc<dyn ResourceMeter>,
    pub runtime: Arc<dyn Runtime>,
    /// `None` if pods share the host network.
    pub network: Option<Arc<dyn PodNetwork>>,
    pub services: Arc<dyn ServiceProxy>,
    /// One for each of the machine's IP families, in their order.
    pub routes: Vec<Arc<dyn Routes>>,
    pub names: Arc<dyn ClusterDns>,
    /// `None` if the node cannot enforce NetworkPolicies.
    pub policies: Option<Arc<dyn PolicyFilter>>,
    pub volumes: Arc<dyn Volumes>,
    /// A PersistentVolume goes to the first driver that supports it.
    pub drivers: Vec<Arc<dyn VolumeDriver>>,
    pub plugins: PluginVolumes,
    /// `None` if the node has no device plug-ins.
    pub devices: Option<Arc<dyn Devices>>,
    pub pull_records: PullRecords,
    /// The directory of container logs.
    pub logs: PathBuf,
}

/// An agent that is ready to connect.
pub struct Agent {
    members: KnownMembers,
    address: Arc<CurrentAddress>,
    /// The new addresses of the machine; `None` if it keeps its address.
    moves: Option<UnboundedReceiver<NodeAddress>>,
    /// The results of the machine's checks of the pod network; `None` if it makes none.
    network_checks: Option<UnboundedReceiver<NetworkCheck>>,
    sessions: Arc<dyn Sessions>,
    state_files: StateFiles,
    /// The renewal of the node's certificate; `None` if the certificate is not renewed.
    renewal: Option<Arc<Renewal>>,
    generation_file: Option<GenerationFile>,
    /// The source of the node's metrics; `None` if the node serves none.
    kubelet_port: Option<Arc<dyn KubeletPort>>,
    /// The name of the container runtime, for display.
    pub runtime: String,
    interfaces: Arc<PodInterfaces>,
    network: NetworkInterfaces,
    meter: Arc<dyn ResourceMeter>,
    machine: Machine,
    /// The signal that the machine shuts down; `None` if pods are not stopped at a shutdown.
    shutdown: Option<oneshot::Receiver<()>>,
}

impl Agent {
    /// Builds an agent that does its I/O through the given interfaces. Production and the simulator
    /// both call it. It starts nothing: [`Self::run`] does.
    #[must_use]
    pub fn new(parts: AgentParts) -> Self {
        // The pattern names every field, so the compiler notices a new part that is not passed on.
        let AgentParts {
            node,
            members,
            sessions,
            state_file,
            cluster_file,
            machine,
            meter,
            runtime,
            network,
            services,
            routes,
            names,
            policies,
            volumes,
            drivers,
            plugins,
            devices,
            pull_records,
            logs,
        } = parts;

        // The interfaces are grouped by their users. The actions of single pods share this group,
        // and the updates of the whole node's network get the next one.
        let interfaces = PodInterfaces {
            node,
            runtime,
            network,
            volumes,
            drivers,
            plugins,
            devices,
            pull_records,
            logs,
            metrics: meter.metrics(),
        };
        let runtime = interfaces.runtime.info().name;
        let network = NetworkInterfaces {
            network: interfaces.network.clone(),
            services,
            routes,
            names,
            policies,
        };

        // The optional features stay off until the caller adds them with the `with_` methods.
        Self {
            members,
            address: Arc::new(CurrentAddress::new(machine.ip.clone())),
            moves: None,
            network_checks: None,
            sessions,
            state_files: StateFiles { node: state_file, cluster: cluster_file },
            renewal: None,
            generation_file: None,
            kubelet_port: None,
            runtime,
            interfaces: Arc::new(interfaces),
            network,
            meter,
            machine,
            shutdown: None,
        }
    }

    /// Makes the agent renew the node's certificate.
    #[must_use]
    pub fn with_renewal(self, renewal: Renewal) -> Self {
        Self { renewal: Some(Arc::new(renewal)), ..self }
    }

    /// Makes the agent remember the cluster's generation across restarts.
    #[must_use]
    pub fn with_generation_file(self, file: GenerationFile) -> Self {
        Self { generation_file: Some(file), ..self }
    }

    /// Makes the agent serve the node's metrics.
    #[must_use]
    pub fn with_kubelet_port(self, port: Arc<dyn KubeletPort>) -> Self {
        Self { kubelet_port: Some(port), ..self }
    }

    /// Makes the agent stop all pods when a message tells it that the machine shuts down.
    /// [`Self::run`] returns after that.
    #[must_use]
    pub fn with_shutdown(self, shutdown: oneshot::Receiver<()>) -> Self {
        Self { shutdown: Some(shutdown), ..self }
    }

    /// Makes the agent follow the machine's new addresses.
    #[must_use]
    pub fn with_moves(self, moves: UnboundedReceiver<NodeAddress>) -> Self {
        Self { moves: Some(moves), ..self }
    }

    /// Makes the node's readiness depend on the machine's checks of the pod network.
    #[must_use]
    pub fn with_network_checks(self, checks: UnboundedReceiver<NetworkCheck>) -> Self {
        Self { network_checks: Some(checks), ..self }
    }

    #[must_use]
    pub fn name(&self) -> &str {
        &self.interfaces.node
    }

    /// Returns why no pod can start, as soon as that is known. The node is then not Ready.
    pub fn start_problem(&self) -> impl Future<Output = Option<String>> + use<> {
        let runtime = self.interfaces.runtime.clone();
        async move {
            loop {
                let changed = runtime.start_problem_changed();
                let problem = runtime.start_problem();
                if problem.as_deref() != Some(crate::runtime::TRIAL_RUNS) {
                    return problem;
                }
                changed.await;
            }
        }
    }

    /// Runs the agent until the future is dropped. Pods keep running after that. The future ends by
    /// itself only when it has stopped the pods for a shutdown of the machine.
    pub fn run(mut self) -> BoxFuture<'static, ()> {
        Box::pin(async move {
            // The queues of messages are bounded, so a member cannot send faster than the loop
            // reads. The queue of events is not, because the result of a call must never be
            // dropped.
            let (outbox, mut outgoing) = mpsc::channel::<FromNode>(MESSAGE_QUEUE_MAX);
            let (inbox, incoming) = mpsc::channel::<ToNode>(MESSAGE_QUEUE_MAX);
            let (events, event_queue) = mpsc::unbounded_channel();
            // Each source of outside changes gets a task that turns them into events, so that the
            // loop needs only one queue for all of them.
            if let Some(mut changes) = self.interfaces.runtime.events() {
                let events = events.clone();
                rt::spawn("runtime events", async move {
                    while let Some(uid) = changes.recv().await {
                        if events.send(LoopEvent::RuntimeChanged(uid)).is_err() {
                            break;
                        }
                    }
                });
            }
            if let Some(drivers) = self.interfaces.plugins.csi_drivers() {
                rt::spawn("CSI drivers", forward_csi_drivers(drivers, events.clone()));
            }
            if let Some(mut counts) =
                self.interfaces.devices.as_ref().map(|devices| devices.counts())
            {
                let events = events.clone();
                rt::spawn("device counts", async move {
                    // Each channel closes only when the agent stops.
                    while counts.changed().await.is_ok() {
                        if events.send(LoopEvent::Devices).is_err() {
                            break;
                        }
                    }
                });
            }
            if let Some(checks) = self.network_checks.take() {
                // This precedes the first registration, so that a new node starts as not Ready.
                events
                    .send(LoopEvent::Health(HealthUpdate::Paths(PathState::Untried)))
                    .ignore_error("this function still has the receiver");
                rt::spawn("network checks", forward_network_checks(checks, events.clone()));
            }
            if let Some(shutdown) = self.shutdown.take() {
                let events = events.clone();
                rt::spawn("shutdown", async move {
                    if shutdown.await.is_ok() {
                        events
                            .send(LoopEvent::ShutDown)
                            .ignore_error("the receiver closes only when the agent stops");
                    }
                });
            }
            // The loop stores the revision of its cache here. Each new session names that revision,
            // so that the member need not send all objects again.
            let revision = Arc::new(AtomicU64::new(0));
            // These are the changes of the machine's own address.
            let moves = self.moves.take();
            let sync_loop = SyncLoop::new(
                self.interfaces.clone(),
                self.network.clone(),
                self.machine.clone(),
                self.meter.clone(),
                self.state_files.clone(),
                outbox.clone(),
                events.clone(),
            );
            let working = std::pin::pin!(sync_loop.run(
                event_queue,
                incoming,
                revision.clone(),
                self.members.clone()
            ));
            let connecting =
                std::pin::pin!(self.connect(&inbox, (&outbox, &mut outgoing), &events, &revision));
            let on_move = |address| {
                events.send(LoopEvent::Moved(address)).ignore_error("the loop outlives this future")
            };
            let following = rt::race(self.address.follow(moves, on_move), self.members.save());
            // All these parts run inside this future, so dropping it ends them together. Only the
            // sync loop can finish.
            rt::race(following, futures::future::select(working, connecting).map(drop)).await;
        })
    }

    /// Starts the task that serves the logs, exec and port-forward streams of a session.
    fn serve_streams(&self, session: link::session::Session) -> rt::JoinHandle<()> {
        let host_ip = self.address.for_session(&session);
        let is_allowed = {
            let members = self.members.clone();
            let address = self.address.clone();
            let host_ip = host_ip.clone();
            // A connection must not keep proxying to an address that the machine has lost.
            Arc::new(move |link: &str| members.is_member(link) && address.is(&host_ip))
        };
        let services = StreamServices {
            runtime: self.interfaces.runtime.clone(),
            host_ip,
            port: self.kubelet_port.clone(),
            dialer: Some(MemberDialer { sessions: self.sessions.clone(), is_allowed }),
            volumes: self.interfaces.drivers.first().cloned(),
        };
        rt::spawn("streams", crate::streams::serve(session, Arc::new(services)))
    }

    /// Starts the task that renews the node's certificate. The task ends with the session.
    fn renew_certificate(
        &self,
        session: &link::session::Session,
        members: &[String],
        events: &UnboundedSender<LoopEvent>,
    ) {
        let Some(renewal) = self.renewal.clone() else { return };
        let port = self.kubelet_port.clone();
        let events = events.clone();
        let on_trust = move |trust: session::renewal::ClusterTrust| {
            if let Some(port) = &port {
                port.set_authority(trust.authority);
            }
            events
                .send(LoopEvent::TokenHeader(trust.token_header))
                .ignore_error("the receiver closes only when the agent stops");
        };
        let metrics = self.meter.metrics();
        rt::spawn("certificate", renewal.run(session.clone(), members.to_vec(), metrics, on_trust));
    }

    /// Keeps a session with a member, and reconnects whenever the session ends.
    ///
    /// The member's messages go to `inbox`. `outbox` and `outgoing` are the two ends of the queue
    /// towards the member, and `revision` is that of the sync loop's cache.
    async fn connect(
        &self,
        inbox: &mpsc::Sender<ToNode>,
        (outbox, outgoing): (&mpsc::Sender<FromNode>, &mut mpsc::Receiver<FromNode>),
        events: &UnboundedSender<LoopEvent>,
        revision: &AtomicU64,
    ) {
        // These two outlive each session, because they tell the next member what the node has.
        let mut features = Features::default();
        let log = &mut KnownLog::load(self.generation_file.clone()).await;
        let members = || self.members.shuffled();
        let send = |message| {
            outbox.try_send(message).ignore_error("a full queue also makes the member answer")
        };
        let mut search = MemberSearch::default();
        let notify = |event| {
            events.send(event).ignore_error("the receiver closes only when the agent stops")
        };
        loop {
            // The last session's final membership may arrive here after that session has ended.
            search.add(members());
            // `next` pauses after failures, so this loop does not spin.
            let current = match search.next(&*self.sessions).await {
                Ok(dialled) => dialled,
                Err(error) => {
                    log_failure(None, &error);
                    continue;
                }
            };
            // Streams and the renewal of the certificate need only the connection, so they start
            // before the member has welcomed the node.
            let Dialled { address, session } = &current;
            notify(LoopEvent::Offline(OfflineEvent::MemberAnswered));
            let streams = self.serve_streams(session.clone());
            self.renew_certificate(session, &self.members.addresses(), events);

            // Exchange messages until the session fails, or until the monitor has connected to a
            // better member because this one is silent or has named another.
            let mut connected = false;
            let monitor = &SessionMonitor::default();
            let revision = revision.load(Ordering::SeqCst);
            let needs_namespaces = self.interfaces.runtime.info().plain_processes;
            log.other_members = self.members.addresses().len().saturating_sub(1);
            let seen = Seen { revision, features: &mut features, needs_namespaces, log, monitor };
            let running = run_session(session, self.name(), seen, inbox, outgoing, || {
                if let Some(port) = &self.kubelet_port {
                    port.set_member(session.clone());
                }
                tracing::info!(member = address, "connected to a member");
                connected = true;
                notify(LoopEvent::Connected);
            });
            let moving = monitor.successor(&*self.sessions, &current, &members, &send);
            let ended = rt::race(running, moving.map(SessionEnd::Moved)).await;
            // The session is closed before the next one is used. Members rely on that order to keep
            // a late report of this session from overwriting a newer one.
            session.close("the agent is reconnecting");
            drop(streams);
            // Only a welcome resets the back-off. Members that accept the connection and then
            // refuse the node are tried less and less often.
            if connected {
                notify(LoopEvent::Disconnected);
                search = MemberSearch::default();
            }
            match ended {
                SessionEnd::Moved(next) => search = MemberSearch::with(next),
                // The leader is added, and then tried first, only if the search does not know its
                // address yet. A known address keeps its place.
                SessionEnd::Redirected(leader) => search.add(Vec::from_iter(leader)),
                SessionEnd::Failed(error) => log_failure(Some(address), &error),
            }
            // However the session has ended, its member is now tried last.
            search.avoid(address);
        }
    }
}

/// Logs why there is no session. The failures that an operator may have to mend are warnings.
fn log_failure(member: Option<&str>, error: &LinkError) {
    match error {
        LinkError::ForeignCluster(_) => tracing::warn!(
            member, %error,
            "peer does not belong to this cluster; trying the next member (after a recovery, see \
             `rutter status`)"
        ),
        LinkError::Clock { .. } | LinkError::Refused(_) => {
            tracing::warn!(member, %error, "no session; trying the next member")
        }
        _ => tracing::info!(member, %error, "session with the member failed; reconnecting"),
    }
}

async fn forward_csi_drivers(
    mut drivers: tokio::sync::watch::Receiver<Vec<messages::CsiNodeDriver>>,
    events: UnboundedSender<LoopEvent>,
) {
    // Each channel closes only when the agent stops.
    while drivers.changed().await.is_ok() {
        if events.send(LoopEvent::CsiDrivers(drivers.borrow_and_update().clone())).is_err() {
            break;
        }
    }
}

/// Sends the results of the checks to the sync loop, until either of them stops.
async fn forward_network_checks(
    mut checks: UnboundedReceiver<NetworkCheck>,
    events: UnboundedSender<LoopEvent>,
) {
    while let Some(check) = checks.recv().await {
        if events.send(check.into()).is_err() {
            break;
        }
    }
}
