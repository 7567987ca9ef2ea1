//! Runs members (`control::wiring`) and agents (`node::agent`) on simulated adapters. The harness
//! starts and kills them, applies faults, and records their states.
//!
//! # How it works
//!
//! The harness plays all that surrounds the production code. It owns the *machines*, whose disks
//! and containers outlive a process. It is the *service manager*, which restarts a process that has
//! failed. And it is the *operator*, who replaces a damaged member or recovers the cluster.
//! `fault_target.rs` has what faults can do, and `convergence.rs` decides when the cluster has
//! recovered from them.
//!
//! # What must stay true
//!
//! - A process can be killed at any await. `life` is its incarnation in the world, and delayed work
//!   compares it first, so that it does not act on a later process.
//! - At most one member loses data that it needs in a run, unless the cluster is recovered.
//!   Otherwise acknowledged writes could be lost without any bug.
//! - `heal` ends the faults, because the invariants then expect the cluster to converge.
pub(crate) mod addresses;
pub(crate) mod api_client;
pub(crate) mod authority;
pub(crate) mod backup;
mod certificate_files;
mod certificates;
mod cloud;
mod cluster_api;
pub(crate) mod convergence;
mod damaged_backup;
mod drill;
mod fault_target;
mod health;
pub(crate) mod ingress;
mod keys;
pub(crate) mod log_client;
pub(crate) mod log_endpoint;
mod manifests;
mod migration;
pub(crate) mod missed_work;
mod node_sessions;
mod observation;
mod operator_state;
mod recording;
mod recovery;
pub(crate) mod service;
mod shutdown;
mod staleness;
pub(crate) mod storage;
mod versions;
pub(crate) mod watch_client;
mod write_periods;

use super::evidence::api_calls::ApiCalls;
use super::evidence::{ProcessEvent, Transition};
use super::faults::{AGENTS, FaultTarget, REPLACEMENT_OFFSET};
use super::harness::addresses::{CLUSTER, FOUNDER, MACHINES, api, name};
use super::harness::api_client::{ApiClient, serve};
use super::harness::authority::{CERTIFICATE, KEY};
use super::harness::backup::Backup;
use super::harness::log_client::LogClient;
use super::harness::log_endpoint::LogEndpoints;
use super::scenario::size::{NODE_CORES, NODE_DISK_BYTES, NODE_MEMORY_BYTES};
use super::scenario::{Scenario, SessionKind};
use crate::adapters::cloud::{SPARE_MACHINES, SimulatedCloud};
use crate::adapters::disk::{Device, Files};
use crate::adapters::load::Load;
use crate::adapters::machine::{FailureRates, Machine};
use crate::adapters::network::Network;
use crate::adapters::pod_network::SimulatedPodNetwork;
use crate::adapters::policies::SimulatedPolicies;
use crate::adapters::quic::{Identities, Quic, Sockets};
use crate::adapters::runtime::SimulatedRuntime;
use crate::adapters::services::{Applied, SimulatedServices};
use crate::adapters::sessions::tap::TappedSessions;
use crate::adapters::sessions::{Addresses, Endpoint};
use crate::adapters::state_file::SimulatedStateFile;
use crate::adapters::volume_plugin::{MountEvent, MountLog, SimulatedPlugin};
use crate::adapters::volumes::SimulatedVolumes;
use crate::adapters::webhook::SimulatedWebhooks;
use crate::evidence::log::Record;
use crate::evidence::log_calls::Recorder;
use crate::evidence::versions::Versions;
use crate::world::World;
use crate::world::clock::{Nanos, Timed};
use crate::world::trace::Node;
use consensus::{Health, Member, RetentionPolicy, Tuning};
use control::directory::MemberIdentity;
use control::error::ControlError;
use control::wiring::{MemberParts, wire};
use link::error::LinkError;
use link::peer::Peer;
use link::sessions::Sessions;
use model::ip_family::IpFamily;
use model::object::uid::Uid;
use node::dns::DnsInputs;
use node::network::policy::PolicyTable;
use node::network::routes::DesiredRoutes;
use parking_lot::{Mutex, MutexGuard};
use pki::authority::Authority;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use store::log::Log;
use store::state::State;
use store::view::View;

/// The delay before a failed process is restarted.
const RESTART_DELAY: Duration = Duration::from_secs(1);
/// The first ephemeral port.
const FIRST_EPHEMERAL_PORT: u16 = 30_000;
/// For the member with short retention: the interval of the retention task, and how many entries a
/// follower may lag before it needs a snapshot.
const RETENTION: (Duration, u64) = (Duration::from_secs(2), 50);
/// The values of `RETENTION` for a cluster without nodes, which writes far fewer entries.
const RETENTION_MEMBERS_ONLY: (Duration, u64) = (Duration::from_millis(300), 5);

/// A shared handle to a simulated cluster.
#[derive(Clone)]
pub(crate) struct Harness {
    pub(crate) world: World,
    pub(crate) network: Network,
    pub(crate) addresses: Addresses,
    pub(crate) log_endpoints: LogEndpoints,
    pub(crate) recorder: Recorder,
    pub(crate) api_calls: ApiCalls,
    write_periods: write_periods::WritePeriods,
    pub(crate) recording: recording::SimulatedRecording,
    pub(crate) ingress: ingress::IngressPods,
    pub(crate) cloud: Option<SimulatedCloud>,
    webhooks: SimulatedWebhooks,
    pub(crate) scenario: Arc<Scenario>,
    authority: Arc<Authority>,
    certificates: certificate_files::Certificates,
    quic: Arc<Quic>,
    devices: Arc<BTreeMap<Node, Device>>,
    hosts: Arc<BTreeMap<Node, NodeHost>>,
    inner: Arc<Mutex<HarnessState>>,
}

/// The state of a node's machine, which outlives its agent.
pub(crate) struct NodeHost {
    pub(crate) machine: Machine,
    state_file: SimulatedStateFile,
    cluster_file: SimulatedStateFile,
    generation_file: SimulatedStateFile,
    network: SimulatedPodNetwork,
    services: SimulatedServices,
    /// The routes of IPv4, and those of IPv6.
    routes: [Applied<DesiredRoutes>; 2],
    names: Applied<DnsInputs>,
    policies: Applied<PolicyTable>,
    volumes: SimulatedVolumes,
    pub(crate) plugin: SimulatedPlugin,
}

#[derive(Default)]
struct HarnessState {
    running: BTreeMap<Node, RunningProcess>,
    /// The members that have completed a start, and so have joined the cluster.
    entered: BTreeSet<Node>,
    /// For each process, the number of active faults that keep it down.
    down: BTreeMap<Node, u32>,
    shutdowns: BTreeMap<Node, tokio::sync::oneshot::Sender<()>>,
    failed: BTreeMap<Node, String>,
    diverged: Vec<Timed<String>>,
    /// Since when each poll after the faults has found no leader, or unequal members.
    unavailable_since: Option<Nanos>,
    /// Since when a member has lacked the history that it did not fetch in time.
    history_incomplete_since: Option<Nanos>,
    stale_services: Arc<Mutex<Vec<crate::evidence::StaleService>>>,
    hidden_stall: Option<Timed<String>>,
    kept_joint_membership: Option<Timed<String>>,
    /// The lag of each member, as of its last start.
    lags: BTreeMap<Node, std::sync::Weak<staleness::Staleness>>,
    process_events: Vec<ProcessEvent>,
    /// Every committed record, from the first member that applied it. At the end, possibly no
    /// member retains them all.
    observed_records: Vec<Record>,
    /// The member whose machine was lost, and whether it has been replaced.
    lost: Option<(Node, bool)>,
    /// The only member whose disk may corrupt data.
    corruptible: Option<Node>,
    outcomes: BTreeMap<&'static str, u64>,
    full_disk_stops: Vec<Timed<String>>,
    /// When agents whose Node was deleted got a new token.
    rejoined_at: BTreeMap<Node, Nanos>,
    /// For each member, the term in which it was leading when last observed.
    led: BTreeMap<Node, Option<u64>>,
    versions: Versions,
    sessions: crate::evidence::SessionEvidence,
    recovery: operator_state::RecoveryState,
    /// The encryption keys of each member, as of its last start.
    keys: BTreeMap<Node, control::encryption::key_store::KeyStore>,
    migrations: operator_state::Migrations,
    manifests: operator_state::ManifestEdits,
}

#[derive(Default)]
struct RunningProcess {
    /// The incarnation of the node in which this process was started.
    life: u32,
    /// The running member; `None` for an agent, and for a member that is starting.
    member: Option<Member>,
    log: Option<Log>,
    operator: Option<control::operator::Operator>,
    /// Keeps the sources of the member's metrics.
    registrations: Vec<rt::monitor::Registration>,
}

impl NodeHost {
    fn new(machine: Machine, plugin: SimulatedPlugin) -> Self {
        Self {
            state_file: SimulatedStateFile::default(),
            cluster_file: SimulatedStateFile::default(),
            generation_file: SimulatedStateFile::default(),
            machine,
            network: SimulatedPodNetwork::default(),
            services: SimulatedServices::default(),
            routes: Default::default(),
            names: Applied::default(),
            policies: Applied::default(),
            volumes: SimulatedVolumes::default(),
            plugin,
        }
    }
}

impl Harness {
    /// Creates the network, and all disks and machines that the run may need, including spare ones.
    /// They outlive the processes, so that a restarted process finds what the last one has left. No
    /// process starts yet.
    pub(crate) fn new(world: &World, scenario: &Scenario) -> Self {
        // The simulator counts in nanoseconds.
        let network = Network::new(world, scenario.network_micros * 1_000);
        let mut devices = BTreeMap::new();
        let mut hosts = BTreeMap::new();

        // The scenario lists the clocks of the members first, and then those of the nodes.
        let mut clocks = scenario.clocks.iter().copied();
        let mut set_clock = |nodes: &[Node]| {
            let (drift, wall) = clocks.next().unwrap_or_default();
            for node in nodes {
                world.set_clock(*node, |clock| {
                    clock.drift_ppm = drift;
                    clock.wall_offset_millis = wall;
                });
            }
        };

        // A run that continues a real log must begin after the time of its last entry.
        if let Some(backup) = &scenario.from {
            world.shift_wall_clocks(backup.later_millis());
        }
        for node in (1..=scenario.size.members).map(Node) {
            set_clock(&[node]);
            if scenario.size.members_only() {
                // Monotonic clocks of different machines have unrelated origins. They differ by up
                // to 2^50 nanoseconds, which is about 13 days. Only runs without nodes model this,
                // so they are the ones that would show a comparison across machines.
                let offset = world.stream(&format!("clock {}", node.0)).below(1 << 50);
                world.set_clock(node, |clock| clock.offset = offset);
            }
            // The second disk is for the member that replaces this one if a fault destroys it.
            for node in [node, Node(node.0 + REPLACEMENT_OFFSET)] {
                devices.insert(node, Device::new(world, node, scenario.disk_micros * 1_000));
            }
        }

        // An agent and its machine are two hosts of the world with equal clocks, so that killing
        // the agent leaves its containers running. A cloud gets spare machines that it can add.
        let load = Load::default();
        let mounts = MountLog::default();
        let names = (1..=scenario.size.nodes).map(|number| scenario.node(number));
        let cloud = scenario
            .has_cloud()
            .then(|| SimulatedCloud::new(CLUSTER, names, world.stream("cloud")));
        for number in 1..=scenario.size.nodes + if cloud.is_some() { SPARE_MACHINES } else { 0 } {
            let agent = Node(AGENTS + number);
            let machine = Node(MACHINES + number);
            set_clock(&[agent, machine]);
            let machine = Machine::new(world, machine, scenario.failure_rates).sharing(&load);
            let host = NodeHost::new(machine, SimulatedPlugin::new(scenario.node(number), &mounts));
            hosts.insert(agent, host);
        }

        // Only the founder gets the backup. The other members join it, and receive its log.
        if let (Some(backup), Some(device)) = (&scenario.from, devices.get(&FOUNDER)) {
            device.preload(backup.files());
        }
        let authority =
            Arc::new(Authority::open(CERTIFICATE, KEY).expect("the fixed authority can be read"));
        let quic = Quic {
            sockets: Sockets::new(world, &network),
            identities: Identities::new(&authority),
        };
        Self {
            world: world.clone(),
            quic: Arc::new(quic),
            addresses: Addresses::new(world, &network),
            log_endpoints: LogEndpoints::new(world, &network),
            network,
            recorder: Recorder::default(),
            api_calls: ApiCalls::default(),
            write_periods: write_periods::WritePeriods::default(),
            recording: Default::default(),
            ingress: ingress::IngressPods::default(),
            cloud,
            webhooks: SimulatedWebhooks::new(world.stream("webhooks")),
            scenario: Arc::new(scenario.clone()),
            authority,
            certificates: certificate_files::Certificates::default(),
            devices: Arc::new(devices),
            hosts: Arc::new(hosts),
            inner: Arc::new(Mutex::new(HarnessState {
                versions: Versions::old(scenario.old_members()),
                ..HarnessState::default()
            })),
        }
    }

    fn lock(&self) -> MutexGuard<'_, HarnessState> {
        self.inner.lock()
    }

    fn processes(&self) -> Vec<Node> {
        self.members().into_iter().chain(self.hosts.keys().copied()).collect()
    }

    /// Returns whether this member's machine is in use: neither lost nor spare.
    fn is_in_use(&self, node: Node) -> bool {
        match self.lock().lost {
            Some((lost, _)) if lost == node => false,
            Some((lost, true)) if lost.0 + REPLACEMENT_OFFSET == node.0 => true,
            _ => node.0 <= self.scenario.size.members,
        }
    }

    /// Returns whether a member was replaced. The replacement may have started from a snapshot,
    /// without earlier history.
    pub(crate) fn replaced(&self) -> bool {
        self.lock().lost.is_some_and(|(_, replaced)| replaced)
    }

    /// Returns the API addresses of the initial members.
    pub(crate) fn apis(&self) -> Vec<String> {
        (1..=self.scenario.size.members).map(|number| api(Node(number)).to_string()).collect()
    }

    /// Creates an API client that runs on `node`.
    pub(crate) fn api_client(&self, node: Node) -> ApiClient {
        ApiClient::new(&self.addresses, node, &self.apis(), &self.api_calls)
    }

    /// Runs a new `rutter record` on the client `node`.
    pub(crate) fn restart_recorder(&self, node: Node) {
        let harness = self.clone();
        // Its start needs several answers in a row, so a load balancer must have dropped a member
        // that is gone for ever.
        let client = move |node| {
            let mut apis = harness.apis();
            let lost = harness.lock().lost.map(|(member, _)| api(member).to_string());
            apis.retain(|address| Some(address) != lost.as_ref());
            ApiClient::new(&harness.addresses, node, &apis, &harness.api_calls)
        };
        self.recording.restart(node, Arc::new(client));
    }

    /// Runs the ingress program in the proxy's containers from now on.
    pub(crate) fn start_ingress(&self) {
        let harness = self.clone();
        let hosts = self
            .hosts
            .iter()
            .map(|(agent, host)| (Node(MACHINES + agent.0 - AGENTS), host.machine.clone()));
        self.ingress.supervise(
            &self.world,
            hosts.collect(),
            Arc::new(move |node| harness.api_client(node)),
        );
    }

    /// Creates a log client that runs on `node`.
    pub(crate) fn log_client(&self, node: Node) -> LogClient {
        LogClient::new(node, &self.world, &self.log_endpoints, &self.recorder)
    }

    /// Sets how often runtime calls fail and containers crash, on all machines.
    pub(crate) fn set_failure_rates(&self, rates: FailureRates) {
        for host in self.hosts.values() {
            host.machine.set_failure_rates(rates);
        }
    }

    /// Returns the machines, by the name of their node.
    pub(crate) fn machines(&self) -> BTreeMap<String, Machine> {
        self.existing_hosts().map(|(name, host)| (name, host.machine.clone())).collect()
    }

    /// Returns the Service rules of each machine, by node name.
    pub(crate) fn services(&self) -> BTreeMap<String, SimulatedServices> {
        self.existing_hosts().map(|(name, host)| (name, host.services.clone())).collect()
    }

    /// Returns when the machines have mounted and unmounted the volumes of plug-ins.
    pub(crate) fn mount_events(&self) -> Vec<MountEvent> {
        self.hosts.values().next().map(|host| host.plugin.events()).unwrap_or_default()
    }

    /// Returns the volumes of each machine, by node name.
    pub(crate) fn volumes(&self) -> BTreeMap<String, SimulatedVolumes> {
        self.existing_hosts().map(|(name, host)| (name, host.volumes.clone())).collect()
    }

    /// Returns the pod routes of each machine, by node name.
    pub(crate) fn routes(&self, family: IpFamily) -> BTreeMap<String, Option<DesiredRoutes>> {
        self.existing_hosts()
            .map(|(name, host)| (name, host.routes[family as usize].last()))
            .collect()
    }

    /// Returns the DNS data of each machine, by node name.
    pub(crate) fn names(&self) -> BTreeMap<String, Option<DnsInputs>> {
        self.existing_hosts().map(|(name, host)| (name, host.names.last())).collect()
    }

    /// Returns the rules of NetworkPolicies on each machine, by node name.
    pub(crate) fn policies(&self) -> BTreeMap<String, Option<PolicyTable>> {
        self.existing_hosts().map(|(name, host)| (name, host.policies.last())).collect()
    }

    /// Returns the state before the first log entry.
    pub(crate) fn initial_state(&self) -> State {
        let backup = || self.scenario.from.as_ref().map(|backup| backup.initial_state().clone());
        self.lock().recovery.begun.clone().or_else(backup).unwrap_or_default()
    }

    fn first_index(&self) -> u64 {
        match self.initial_state().view().index() {
            0 => 0,
            index => index + 1,
        }
    }

    /// Returns the objects that need not converge.
    pub(crate) fn exempt(&self) -> &BTreeSet<Uid> {
        static NOTHING: BTreeSet<Uid> = BTreeSet::new();
        self.scenario.from.as_ref().map_or(&NOTHING, Backup::unconverged)
    }

    /// Returns the files of each member, by member name.
    pub(crate) fn disks(&self) -> BTreeMap<String, Files> {
        self.members().into_iter().map(|node| (name(node), self.devices[&node].files())).collect()
    }

    /// Starts a member from what its disk has, with the same `wire` as in production. `life` is the
    /// incarnation of this process.
    ///
    /// A failed start is handled as an operator would: data that a fault has destroyed leads to the
    /// replacement of the member. Any other error leads to another try, and so does damage that no
    /// fault explains.
    async fn start_member(&self, node: Node, life: u32) {
        // After a recovery, an emptied machine waits for its turn to join.
        let Some(founder) = self.is_founder(node) else { return };
        let disk = self.devices[&node].open();
        let log = match Log::open(disk.clone(), self.log_options()) {
            Ok(log) => log,
            Err(error) if error.lost() => {
                let error = error.to_string();
                return self.handle_damage(node, life, "damage found at a start", error);
            }
            Err(error) => return self.restart_later(node, life, error.to_string()),
        };

        // Simulated disk calls return at once, so the time that they would take passes here.
        rt::sleep(disk.simulated_latency()).await;
        if self.devices[&node].lost_data_silently() {
            let error = "the disk lost synced data, and the member cannot detect it".into();
            return self.handle_damage(node, life, "undetected losses of synced data", error);
        }

        // Put the member together, with simulated implementations of its interfaces. If the keys
        // cannot be opened, `open_keys` arranges the restart or the replacement.
        let Some(keys) = self.open_keys(node, life, disk.clone()) else { return };
        let info = self.info(node);
        let identity = self.member_identity(node, founder);
        let peer = Peer::Member(name(node));
        let (authority, sessions) = match self.open_member(node, &peer) {
            Ok(opened) => opened,
            Err(error) => return self.restart_later(node, life, error.to_string()),
        };
        let parts = MemberParts {
            pid: node.0.into(),
            info,
            identity,
            authority,
            authority_store: self.certificates.of_member(node),
            log: log.clone(),
            disk,
            checkpoints: None,
            index: None,
            sessions,
            member_sessions: None,
            raft_tasks: rt::Spawner::default(),
            tuning: self.with_verification(self.tuning(node)),
            addresses: self.address_settings(node),
            audit: None,
            cloud: self.cloud.clone().map(|cloud| Arc::new(cloud) as _),
            others: Vec::new(),
            extensions: Some(Arc::new(self.webhooks.clone())),
            load_generator: false,
            console: None,
            keys,
        };
        let mut wired = match wire(parts).await {
            Ok(wired) => wired,
            Err(ControlError::Lost(error)) => {
                let error = error.to_string();
                return self.handle_damage(node, life, "damage found at a start", error);
            }
            Err(error) => return self.restart_later(node, life, error.to_string()),
        };
        self.keep_authority(node, wired.authority.get());
        if self.keep_former(node, life, &wired.member) {
            // This member is from before a recovery. It runs, but gets no clients, because they
            // would see the history that the recovery has lost.
            return wired.begin(api(node), Vec::new());
        }

        rt::spawn("health", self.clone().watch_health(node, wired.member.clone()));
        rt::spawn("membership", self.clone().watch_membership(node, wired.member.clone()));

        // Let clients in. Without nodes there is only the log, and no API or controller runs.
        if self.scenario.uses_log_endpoints() {
            self.log_endpoints.open(node, wired.member.clone());
        }
        if !self.scenario.size.members_only() {
            let endpoint = Endpoint::new(&self.addresses, node, peer, Some(&api(node).to_string()));
            let staleness = self.measure_staleness(node, &wired.member);
            rt::spawn(
                "api",
                serve(endpoint, wired.api.clone(), staleness, self.write_periods.clone()),
            );
            wired.begin(api(node), Vec::new());
            self.follow_manifests(node, &wired);
        }

        // Only now do faults and checks see the member as running.
        let mut inner = self.lock();
        inner.entered.insert(node);
        if let Some(running) = inner.running.get_mut(&node).filter(|running| running.life == life) {
            running.member = Some(wired.member);
            running.log = Some(log);
            running.operator = Some(wired.operator);
            running.registrations = wired.registrations;
        }
    }

    fn member_identity(&self, node: Node, founder: bool) -> MemberIdentity {
        let id = self.member_id(node);
        let members = self.links();
        MemberIdentity {
            cluster: CLUSTER.into(),
            name: name(node),
            id,
            founder,
            members,
            replaces: node.0.checked_sub(REPLACEMENT_OFFSET).filter(|id| *id > 0).map(u64::from),
            removed: false,
            entered: self.lock().entered.contains(&node),
        }
    }

    /// Creates the session endpoint of a process. A member listens on `address`.
    fn sessions(
        &self,
        node: Node,
        peer: &Peer,
        address: &str,
    ) -> Result<Arc<dyn Sessions>, LinkError> {
        let served = matches!(peer, Peer::Member(_)).then_some(address);
        let sessions: Arc<dyn Sessions> = match self.scenario.sessions {
            SessionKind::Simulated => {
                Arc::new(Endpoint::new(&self.addresses, node, peer.clone(), served))
            }
            SessionKind::Quic => {
                let wrong = |error: std::net::AddrParseError| LinkError::Address {
                    address: address.into(),
                    why: error.to_string(),
                };
                Arc::new(self.quic.endpoint(node, peer, address.parse().map_err(wrong)?)?)
            }
        };
        Ok(Arc::new(TappedSessions(sessions, self.session_observer(node, peer))))
    }

    /// Returns the member's settings. Only the last member gets the scenario's retention limit, so
    /// that the logs of the others can be compared.
    fn tuning(&self, node: Node) -> Tuning {
        let Scenario { ring_events, checkpoint_entries, .. } = *self.scenario;
        let format_max = self.format_max(node);
        let election_timeout = self.scenario.election_timeout(node.0);
        let tuning = Tuning {
            ring_events,
            checkpoint_entries,
            format_max,
            election_timeout,
            ..Tuning::default()
        };
        match self.scenario.keep_bytes {
            Some(bytes) if node.0 == self.scenario.size.members && node.0 > 1 => {
                let (every, entries_behind) = if self.scenario.size.members_only() {
                    RETENTION_MEMBERS_ONLY
                } else {
                    RETENTION
                };
                let keep = RetentionPolicy { age: None, bytes: Some(bytes), every };
                Tuning { keep, entries_behind, ..tuning }
            }
            _ => tuning,
        }
    }

    /// Runs the production agent on a simulated machine, until it is killed or the machine shuts
    /// down. Each start builds a new agent, which knows only what the machine has kept.
    async fn run_agent(&self, node: Node) {
        let host = &self.hosts[&node];
        host.network.begin();
        let network = Arc::new(host.network.clone());
        let number = node.0 - AGENTS;
        // Each /24 holds up to 250 agents, so that the last byte is always that of a host.
        let ip = format!("10.0.{}.{}", 1 + number / 250, 1 + number % 250);
        // An ephemeral port, which changes with each restart.
        let port = FIRST_EPHEMERAL_PORT
            + u16::try_from(self.world.incarnation(node) % u32::from(FIRST_EPHEMERAL_PORT))
                .unwrap_or_default();
        let peer = Peer::Node(self.node_name(node));
        let address = format!("{ip}:{port}");
        let sessions =
            self.sessions(node, &peer, &address).expect("an agent's name and address are valid");
        let renewal = self.renewal(node, &sessions);

        // Describe the machine. Its ids change with a reinstallation and a reboot, as real ones do.
        let backup_node = self.scenario.from.as_ref().and_then(|backup| backup.backup_node(number));
        let (cores, memory_bytes) = backup_node
            .map_or((NODE_CORES, NODE_MEMORY_BYTES), |backup_node| {
                (backup_node.cores, backup_node.memory_bytes)
            });
        let moves = self.follow_moves(node);
        let families = self.scenario.cluster_families();
        let address = self.node_address(node);
        let machine = node::agent::machine::Machine {
            cores,
            memory_bytes,
            disk_bytes: NODE_DISK_BYTES,
            resources: crate::adapters::machine::resources::settings(),
            kernel: "simulated".into(),
            system: "simulated".into(),
            machine_id: format!("machine-{number}.{}", host.machine.installs()),
            boot_id: format!("boot-{}", host.machine.boots()),
            ip: address.ip,
            secondary_ip: address.secondary_ip,
            families,
            ..node::agent::machine::Machine::default()
        };

        // The interfaces are handles to the state of the host. So containers, rules and files
        // outlive this agent, and faults and checks can reach them.
        let parts = node::agent::AgentParts {
            node: self.node_name(node),
            members: self.known_members(node).await,
            sessions,
            state_file: Arc::new(host.state_file.clone()),
            cluster_file: Some(Arc::new(host.cluster_file.clone())),
            machine,
            runtime: Arc::new(SimulatedRuntime::new(&host.machine, network.clone())),
            network: Some(network),
            services: Arc::new(host.services.clone()),
            routes: families
                .iter()
                .map(|family| Arc::new(host.routes[family as usize].clone()) as _)
                .collect(),
            names: Arc::new(host.names.clone()),
            policies: Some(Arc::new(SimulatedPolicies {
                rules: host.policies.clone(),
                machine: Some(host.machine.clone()),
            })),
            volumes: Arc::new(host.volumes.with_faults(host.machine.faults())),
            drivers: vec![Arc::new(host.volumes.clone())],
            plugins: host.plugin.open().await,
            meter: Arc::new(host.machine.clone()),
            devices: None,
            pull_records: node::agent::PullRecords::default(),
            logs: "logs".into(),
        };
        let file = Arc::new(host.generation_file.clone());
        let cluster = CLUSTER.into();
        let generation = node::agent::GenerationFile { file, cluster };
        let agent = node::agent::Agent::new(parts).with_renewal(renewal).with_moves(moves);
        self.run_until_shutdown(node, agent.with_generation_file(generation)).await;
    }

    /// Restarts a failed process after a delay, as a service manager does.
    fn restart_later(&self, node: Node, life: u32, error: String) {
        tracing::warn!(node = node.0, error, "member failed to start, will retry");
        self.lock().failed.insert(node, error);
        let harness = self.clone();
        self.world.spawn_on(Node::default(), "member restart", async move {
            rt::sleep(RESTART_DELAY).await;
            if harness.world.incarnation(node) == life {
                harness.kill(node, false);
                harness.start(node);
            }
        });
    }

    /// Replaces a member whose log a fault has damaged. Any other damage counts as a failed start.
    fn handle_damage(&self, node: Node, life: u32, what: &'static str, error: String) {
        let expected = {
            let mut inner = self.lock();
            let expected = inner.corruptible == Some(node) && inner.lost.is_none();
            *inner.outcomes.entry(what).or_insert(0) += u64::from(expected);
            expected
        };
        if !expected {
            return self.restart_later(node, life, error);
        }
        tracing::warn!(node = node.0, error, "member's log is damaged, replacing the member");
        let harness = self.clone();
        self.world.spawn_on(Node::default(), "replace", async move {
            harness.lose(node);
            rt::sleep(RESTART_DELAY).await;
            harness.replace(node);
        });
    }

    /// Returns whether the member with the faulty disk reports a damaged log.
    pub(crate) fn reports_injected_damage(&self) -> bool {
        let corruptible = self.lock().corruptible;
        let member = corruptible.and_then(|node| self.member(node));
        member.is_some_and(|member| matches!(member.status().health, Health::Damaged(_)))
    }

    /// Acts as the operator. Agents of deleted Nodes join again. The member with the faulty disk is
    /// replaced if it reports a damaged log, and restarted if it is otherwise unhealthy.
    pub(crate) fn restart_failed(&self) {
        self.continue_recovery();
        self.rejoin_deleted_nodes();
        self.redirect_lost_members();
        self.redirect_lost_agents();
        let corruptible = {
            let inner = self.lock();
            if inner.lost.is_none() { inner.corruptible } else { None }
        };
        let Some(node) = corruptible else { return };
        match self.member(node).map(|member| member.status().health) {
            Some(Health::Damaged(error)) => {
                self.handle_damage(
                    node,
                    self.world.incarnation(node),
                    "damage found while running",
                    error,
                );
            }
            Some(Health::Healthy) | None => {}
            Some(_) => self.revive(node),
        }
    }

    /// Returns the coverage counters of what faults have caused, such as damage on disks.
    pub(crate) fn fault_counters(&self) -> BTreeMap<&'static str, u64> {
        let mut counters = self.lock().outcomes.clone();
        for name in ["bits flipped in history", "shared disks freed", "copies refused"] {
            counters.entry(name).or_insert(0);
        }
        counters
            .insert("bytes lost in power losses", self.devices.values().map(Device::lost).sum());
        counters
    }

    /// Returns the member on `node`, if it runs.
    pub(crate) fn member(&self, node: Node) -> Option<Member> {
        let life = self.world.incarnation(node);
        let inner = self.lock();
        inner.running.get(&node).filter(|running| running.life == life)?.member.clone()
    }

    pub(crate) fn leader(&self) -> Option<Member> {
        self.devices
            .keys()
            .filter_map(|node| self.member(*node))
            .find(|member| member.leading().is_some())
    }

    /// Returns the leader's current view.
    pub(crate) fn view(&self) -> Option<Arc<View>> {
        Some(self.leader()?.view())
    }

    /// Returns the newest view of any running member.
    pub(crate) fn newest_view(&self) -> Arc<View> {
        let views = self.members().into_iter().filter_map(|node| Some(self.member(node)?.view()));
        views.max_by_key(|view| view.index()).unwrap_or_default()
    }

    /// Kills the process, with a power loss if `power` is set.
    fn kill(&self, node: Node, power: bool) {
        if let Some(device) = self.devices.get(&node) {
            if power { device.lose_power() } else { device.stop() }
        }
        let process = self.lock().running.remove(&node);
        if process.is_some() {
            self.record_event(node, Transition::Down);
        }
        self.world.kill(node);
        drop(process);
    }

    /// Ends all faults, disables random runtime failures, and starts all stopped processes.
    pub(crate) fn heal(&self) {
        let lost = self.lock().lost;
        if let Some((lost, false)) = lost {
            self.replace(lost);
        }
        self.network.heal();
        if let Some(cloud) = &self.cloud {
            cloud.heal();
        }
        self.webhooks.heal();
        self.network.set_mean(self.scenario.network_micros * 1_000);
        self.lock().down.clear();
        for device in self.devices.values() {
            device.stall(0);
            device.lose_power_after(None);
            device.set_free_bytes(None);
            device.set_misdirect(false);
        }
        self.set_failure_rates(self.scenario.failure_rates.without_failures());
        for host in self.hosts.values() {
            host.volumes.set_fault(None);
            host.plugin.set_fault(None);
            host.network.set_broken(false);
            host.network.set_plugin_fails(false);
            host.state_file.heal();
        }
        for node in self.processes() {
            self.break_network_updates(node, false);
            self.hold_port(node, None);
            self.world.cancel_after_polls(node);
            self.world.resume(node);
            self.revive(node);
        }
    }
}
