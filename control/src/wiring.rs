//! Assembles a member from identity, log, disk and sessions: consensus, link server, API server,
//! controllers and node sessions. Production and simulation both use this code. It opens no files
//! or sockets.
//!
//! A member starts in two phases. `wire` connects the parts and founds or joins the cluster. The
//! caller then opens the API's port, and calls `WiredMember::begin`, which starts the controllers
//! and the other background tasks. They come second because the Service `kubernetes` needs the
//! address to which the API is bound.
//!
//! Large entry points, such as `wire`, return boxed futures. The compiler generates an `async fn`
//! in every crate that awaits it, so the API server would otherwise be compiled three times.
use crate::authentication;
use crate::authority::csr_signer::CsrSigner;
use crate::authority::keeper::Keeper;
use crate::authority::{AuthorityStore, CurrentAuthority};
use crate::bootstrap::ClusterBootstrap;
use crate::cloud_manager::CloudManager;
use crate::config::AddressSettings;
use crate::controller_manager;
use crate::controller_manager::autoscaler_metrics::AutoscalerMetrics;
use crate::directory::MemberIdentity;
use crate::encryption::Encryption;
use crate::encryption::key_store::KeyStore;
use crate::error::{Cause, ControlError};
use crate::leader::while_leading;
use crate::limits::{JOIN_TIMEOUT, SETUP_RETRY_PAUSE};
use crate::link_server::{LinkServer, NodeServices};
use crate::member_protocol::{MemberRequest, MemberResponse};
use crate::nodes::Nodes;
use crate::operator::Operator;
use crate::peers::Peers;
use crate::peers::addresses::OwnAddresses;
use crate::recovery::former_members::Succession;
use crate::stop::Stop;
use apiserver::aggregation;
use apiserver::authentication::authenticator::Authenticator;
use apiserver::extension::client::ExtensionClient;
use apiserver::extension::https_client::HttpsExtensionClient;
use apiserver::http::console::ConsoleHandler;
use apiserver::interfaces::audit_sink::AuditConfig;
use apiserver::interfaces::metrics_source::MetricsSource;
use apiserver::node_access::NodeAccess;
use apiserver::server::ApiServer;
use apiserver::state::ServerConfig;
use apiserver::state::accesses::{AccessRecorder, Start};
use cloud::provider::CloudProvider;
use consensus::{CheckpointStore, Leader, Member, MemberInfo, Options, Tuning};
use futures::FutureExt as _;
use futures::future::BoxFuture;
use link::sessions::Sessions;
use pki::authority::Authority;
use reconciler::Reconciler;
use std::net::SocketAddr;
use std::sync::Arc;
use store::disk::Disk;
use store::history::index::IndexStore;
use store::log::Log;

/// The inputs of `wire`.
pub struct MemberParts {
    pub info: MemberInfo,
    pub identity: MemberIdentity,
    /// `None` for a new member, which receives the CA when it has joined.
    pub authority: Option<Arc<Authority>>,
    pub authority_store: Arc<dyn AuthorityStore>,
    pub log: Log,
    pub disk: Arc<dyn Disk>,
    /// `None`: a restart folds the log from its beginning.
    pub checkpoints: Option<Arc<dyn CheckpointStore>>,
    /// `None`: each read of the past folds the log.
    pub index: Option<Arc<dyn IndexStore>>,
    pub sessions: Arc<dyn Sessions>,
    /// The sessions with other members. `None`: `sessions` carries them too.
    pub member_sessions: Option<Arc<dyn Sessions>>,
    /// Runs Raft, and accepts `member_sessions`.
    pub raft_tasks: rt::Spawner,
    pub tuning: Tuning,
    pub addresses: AddressSettings,
    /// `None` disables the audit log.
    pub audit: Option<AuditConfig>,
    /// Additional token authenticators.
    pub others: Vec<Arc<dyn Authenticator>>,
    /// The cloud provider, which the member calls while it is the leader.
    pub cloud: Option<Arc<dyn CloudProvider>>,
    /// Reaches webhooks and aggregated API servers. `None`: HTTPS.
    pub extensions: Option<Arc<dyn ExtensionClient>>,
    /// Serves the benchmarks' load generator at `/rutter/v1/load`.
    pub load_generator: bool,
    /// `None`: the member serves no console.
    pub console: Option<ConsoleHandler>,
    /// The keys that encrypt Secrets.
    pub keys: KeyStore,
    /// The process ID that the status shows.
    pub pid: u32,
}

/// A member that has joined the cluster. The caller attaches a listener to its API server.
pub struct WiredMember {
    pub member: Member,
    pub api: ApiServer,
    pub operator: Operator,
    pub authority: CurrentAuthority,
    authority_store: Arc<dyn AuthorityStore>,
    sessions: Arc<dyn Sessions>,
    metrics: Arc<dyn MetricsSource>,
    name: String,
    accesses: Arc<AccessRecorder>,
    /// The provider, and the cluster's ID.
    cloud: Option<(Arc<dyn CloudProvider>, Arc<str>)>,
    pub stop: Stop,
    pub tasks: Vec<rt::JoinHandle<()>>,
    /// The sources of metrics and problems that last as long as the member.
    pub registrations: Vec<rt::monitor::Registration>,
}

/// Assembles a member and waits until it has joined the cluster.
///
/// The order follows from what a new member lacks. It must answer Raft's messages before it can
/// join, and it receives the CA only when it has joined. So consensus and the link server start
/// before the join, and everything that needs the CA is built after it.
///
/// # Errors
/// If its log or its CA is unusable, if Raft cannot start, if a copy of this member still runs at
/// its recorded address, if it was recovered from a cluster that still runs, or if the join fails.
pub fn wire(parts: MemberParts) -> BoxFuture<'static, Result<WiredMember, ControlError>> {
    Box::pin(async move {
        let info = parts.info;
        let identity = parts.identity;
        let addresses = parts.addresses;
        let sessions = parts.sessions;

        // 1. Start Raft, which sends its messages through `peers`. Then tell the other members
        //    where this one listens, because its address may have changed since it last ran.
        let dialling = parts.member_sessions.as_ref().unwrap_or(&sessions).clone();
        let peers = Peers::new(dialling, parts.raft_tasks.clone(), identity.id);
        let options = Options {
            info: info.clone(),
            log: parts.log,
            disk: parts.disk,
            checkpoints: parts.checkpoints,
            index: parts.index,
            transport: Arc::new(peers.clone()),
            raft_tasks: parts.raft_tasks.clone(),
            tuning: parts.tuning,
        };
        let member = Member::start(options).await?;
        let succession = Succession::new(&member, &peers, &info.link);
        if let Err(error) = succession.check_at_start().await {
            member.stop().await;
            return Err(error);
        }
        let own_addresses =
            OwnAddresses::announce(&member, &peers, &info, &addresses.hints).await?;

        // 2. Build the link server. Without the CA, it serves only other members for now.
        let secret_keys = parts.keys.keys.clone();
        let nodes = Nodes::new(member.clone(), &identity.name, Some(peers.clone()))
            .opening(secret_keys.clone())
            .with_election_timeout(parts.tuning.election_timeout);
        let encryption =
            Encryption::new(parts.keys, member.clone(), peers.clone(), parts.tuning.keep.age);
        let cluster = &identity.cluster;
        let link_server = LinkServer::new(
            member.clone(),
            cluster,
            encryption,
            succession,
            peers.clone(),
            parts.pid,
        );
        // A founder or a restarted member has the CA already, and serves nodes at once.
        if let Some(authority) = &parts.authority {
            link_server.open(&nodes, authority);
        }

        // 3. Accept sessions, because the log and the keys of Secrets arrive during the join. If
        //    members have their own socket, Raft's thread serves it, so that load causes no
        //    election.
        let stop = Stop::default();
        let accept = |sessions| link_server.clone().run(sessions, stop.clone());
        let mut tasks = vec![rt::spawn("link server", accept(sessions.clone()))];
        if let Some(member_sessions) = parts.member_sessions {
            tasks.push(parts.raft_tasks.spawn("link server", accept(member_sessions)));
        }

        // 4. Found or join the cluster. Now a new member has the CA too, and can serve nodes.
        let authority =
            enter_cluster(&member, &peers, &identity, &info, &addresses, parts.authority).await?;
        tasks.push(crate::peers::clocks::start(&member, &peers, &stop));
        tasks.push(rt::spawn("addresses", own_addresses.run(stop.clone())));
        let NodeServices { nodes, authority } = link_server.open(&nodes, &authority).clone();

        // 5. Build the API server, whose key for signing tokens is derived from the CA.
        let metrics: Arc<dyn MetricsSource> = Arc::new(nodes.clone());
        let operator = operator(link_server, peers, parts.load_generator);
        let node_streams = Some(Arc::new(nodes.clone()) as _);
        let cluster_keys = authentication::cluster_keys(&authority.get())?;
        let extensions = parts.extensions.unwrap_or_else(|| {
            Arc::new(HttpsExtensionClient::new(member.clone(), node_streams.clone()))
        });
        let accesses = Arc::<AccessRecorder>::default();
        let api = ApiServer::new(ServerConfig {
            accesses: accesses.clone(),
            extensions,
            nodes: node_streams,
            operator: Some(Arc::new(operator.clone())),
            metrics: Some(metrics.clone()),
            console: parts.console,
            audit: parts.audit,
            // `others` are the OIDC and webhook authenticators.
            authentication: authentication::of(&cluster_keys, parts.others),
            keys: secret_keys,
            ..ServerConfig::new(member.clone())
        });
        api.set_keys(cluster_keys);
        // The server and the nodes' sessions need each other, so this direction is added last.
        nodes.review_with(NodeAccess::new(&api));

        // The objects of a fork name the original cluster's machines, so it must not call a cloud.
        let cloud = if member.is_copy() { None } else { parts.cloud };
        let cloud = cloud.map(|provider| (provider, identity.cluster.into()));
        let registrations =
            vec![crate::format::register(&member), crate::peers::clocks::register(&member)];
        Ok(WiredMember {
            member,
            api,
            operator,
            authority,
            authority_store: parts.authority_store,
            sessions,
            metrics,
            name: info.name,
            accesses,
            cloud,
            stop,
            tasks,
            registrations,
        })
    })
}

impl WiredMember {
    /// Starts the background tasks: node liveness, controllers, CSR signing and bootstrap. `api` is
    /// the API server's bound address. The controllers start after `parts` are in the log.
    pub fn begin(&mut self, api: SocketAddr, parts: Vec<api::parts::settings::Entry>) {
        self.registrations.push(crate::metrics::register(&self.member));
        self.begin_nodes_and_keys();
        self.begin_controllers(parts);
        self.spawn("aggregation", aggregation::run(self.api.clone()));
        self.begin_succession();
        self.begin_accesses();

        let metrics = AutoscalerMetrics { api: self.api.clone(), source: self.metrics.clone() };
        self.lead("autoscaler metrics", metrics, |task, leader| task.lead(leader).boxed());
        let signer = CsrSigner {
            member: self.member.clone(),
            api: self.api.clone(),
            authority: self.authority.clone(),
        };
        self.lead("certificates", signer, |task, leader| task.lead(leader).boxed());
        let bootstrap = ClusterBootstrap {
            member: self.member.clone(),
            api: self.api.clone(),
            own: (self.member.id(), api),
            authority: self.authority.clone(),
        };
        self.lead("bootstrap", bootstrap, |task, leader| task.lead(leader).boxed());
    }

    /// Starts to call the members from before a recovery. `begin` includes this.
    pub fn begin_succession(&mut self) {
        let link_server = self.operator.link_server.clone();
        let succession = link_server.succession.clone();
        self.spawn("former members", succession.run(move || link_server.node_sessions()));
    }

    /// The time of the last entry that the member had at its start.
    #[must_use]
    pub fn last_write_before_start(&self) -> model::revision::Millis {
        self.operator.link_server.succession.last_write()
    }

    /// Sends clients and nodes to the other members, before this one stops.
    pub async fn withdraw(&self) {
        let moving = async {
            if let Ok(services) = self.operator.link_server.node_services() {
                services.nodes.drain().await;
            }
        };
        let leaving = crate::bootstrap::withdraw(&self.member);
        futures::future::join3(leaving, moving, self.accesses.stop()).await;
    }

    /// Starts to write the execs, reads of Secrets and tokens that this member serves to the log.
    fn begin_accesses(&mut self) {
        let has_log = self.last_write_before_start().0 > 0;
        let start = if has_log { Start::Restart } else { Start::First };
        let accesses = self.accesses.clone();
        let member = self.member.clone();
        let name = self.name.clone();
        self.spawn("accesses", async move { accesses.run(&member, &name, start).await });
    }

    /// Starts the tasks for nodes, for the CA and for the keys of Secrets.
    fn begin_nodes_and_keys(&mut self) {
        if let Ok(NodeServices { nodes, .. }) = self.operator.link_server.node_services().cloned() {
            self.tasks.push(rt::spawn("nodes", nodes.clone().run(self.stop.clone())));
            let keeper = Keeper {
                member: self.member.clone(),
                authority: self.authority.clone(),
                store: self.authority_store.clone(),
                sessions: self.sessions.clone(),
                api: self.api.clone(),
                close_sessions: Arc::new(move |reason| nodes.close_sessions(reason)),
            };
            self.spawn("authority", keeper.clone().run());
            self.lead("authority renewal", keeper, |task, leader| task.lead(leader).boxed());
        }
        let encryption = self.operator.link_server.encryption.clone();
        self.spawn("encryption keys", encryption.clone().follow());
        self.lead("encryption", encryption, |task, leader| task.lead(leader).boxed());
    }

    /// Starts the cloud manager, the controllers and the scheduler. Flags such as `--disable` and
    /// `--cloud` are written to the log before the controllers start, because controllers read only
    /// the log.
    fn begin_controllers(&mut self, parts: Vec<api::parts::settings::Entry>) {
        if let Some((provider, cluster)) = self.cloud.clone() {
            let cloud = CloudManager {
                tokens: crate::join_tokens::NodeTokens::new(self.member.clone()),
                api: self.api.clone(),
                authority: self.authority.clone(),
                provider,
                cluster,
            };
            self.lead("cloud", cloud, |task, leader| task.lead(leader).boxed());
        }

        let has_cloud = self.cloud.is_some();
        let member = self.member.clone();
        let timings = self.operator.timings.clone();
        let stop = self.stop.clone();
        let api = self.api.clone();
        self.tasks.push(rt::spawn("decide", async move {
            stop.unless(crate::bootstrap::parts::set(&member, &parts)).await;
            if has_cloud {
                stop.unless(crate::cloud_manager::announce(&member)).await;
            }
            controller_manager::run(member, api, Reconciler::builtin(), timings, stop).await;
        }));
    }

    /// Runs `task` until the member stops.
    pub(crate) fn spawn(
        &mut self,
        name: &'static str,
        task: impl Future<Output = ()> + Send + 'static,
    ) {
        let stop = self.stop.clone();
        self.tasks
            .push(rt::spawn(name, async move { stop.unless(task).await.unwrap_or_default() }));
    }

    /// Runs `task` whenever the member leads.
    pub(crate) fn lead<T: Send + Sync + 'static>(
        &mut self,
        name: &'static str,
        task: T,
        run: fn(&T, Leader) -> BoxFuture<'_, ()>,
    ) {
        let member = self.member.clone();
        self.spawn(name, async move {
            while_leading(&member, name, &|leader| run(&task, leader)).await
        });
    }
}

fn operator(link_server: LinkServer, peers: Peers, serves_load_generator: bool) -> Operator {
    let backups =
        crate::backup::source::BackupSource::new(link_server.member.clone(), &link_server.cluster);
    Operator { link_server, peers, timings: Default::default(), serves_load_generator, backups }
}

/// Founds or joins the cluster, and returns its CA.
async fn enter_cluster(
    member: &Member,
    peers: &Peers,
    identity: &MemberIdentity,
    info: &MemberInfo,
    addresses: &AddressSettings,
    authority: Option<Arc<Authority>>,
) -> Result<Arc<Authority>, ControlError> {
    match authority {
        Some(authority) if identity.founder => {
            found_cluster(member, identity, addresses).await?;
            Ok(authority)
        }
        authority => join_cluster(member, peers, identity, info, addresses, authority).await,
    }
}

/// Creates the cluster, unless the founder has done that before.
async fn found_cluster(
    member: &Member,
    identity: &MemberIdentity,
    addresses: &AddressSettings,
) -> Result<(), ControlError> {
    member.bootstrap().await.map_err(|error| ControlError::Log(error.into()))?;
    crate::format::found(member).await?;
    // A recovery from a log that is damaged in its first entries has lost even the ranges.
    let view = member.view();
    let has_lost_ranges = view.cluster().generation > 0
        && api::cluster_network::ClusterNetwork::read_if_founded(&*view).is_none();
    if identity.entered && !has_lost_ranges {
        return Ok(());
    }
    crate::bootstrap::network::found(member, &addresses.network).await
}

/// Asks the cluster to add this member, unless it is a voter already. A new member receives the CA
/// in the response.
async fn join_cluster(
    member: &Member,
    peers: &Peers,
    identity: &MemberIdentity,
    info: &MemberInfo,
    addresses: &AddressSettings,
    authority: Option<Arc<Authority>>,
) -> Result<Arc<Authority>, ControlError> {
    // A voter that restarts has nothing to ask for. A voter without the CA has stopped before it
    // could save the response to its join, and asks again.
    if let Some(authority) = &authority
        && member.members().iter().any(|entry| entry.info.id == info.id && entry.voter)
    {
        return Ok(authority.clone());
    }

    let MemberInfo { id, name, link, api } = info.clone();
    let replaces = identity.replaces;
    let format_max = member.format_max();
    let network = addresses.network.to_json();
    let request = MemberRequest::Join { id, name, link, api, replaces, format_max, network };

    // Any member can take the request, so all known addresses are tried in turn. Only a refusal is
    // final. Of the other failures, the last one is reported when the time is up.
    let began = rt::now();
    let mut last: Cause = "no other member's address is known".into();
    while rt::now().since(began) < JOIN_TIMEOUT {
        let announced = peers.announced();
        let known = addresses.hints.iter().chain(&announced).chain(&identity.members);
        for address in known.filter(|address| **address != info.link) {
            match peers.ask(address, &request, JOIN_TIMEOUT).await {
                Ok(MemberResponse::Joined { authority: certificate, authority_key }) => {
                    let received = || Authority::open(&certificate, &authority_key).map(Arc::new);
                    return Ok(authority.map_or_else(received, Ok)?);
                }
                Ok(MemberResponse::Refused { why }) => return Err(ControlError::JoinRefused(why)),
                Ok(MemberResponse::Retry { why }) => last = why.into(),
                Ok(_) => last = format!("unexpected response type from {address}").into(),
                Err(why) => last = why.into(),
            }
        }
        rt::sleep(SETUP_RETRY_PAUSE).await;
    }
    Err(ControlError::JoinFailed(last))
}
