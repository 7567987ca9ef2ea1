//! Puts an agent together from the Linux implementations, and removes all that it has created.
mod choice;
mod engine;
mod error;
mod families;
mod identity;
mod moves;
mod network_monitor;
mod trial;
mod volumes;

pub use choice::RuntimeChoice;
pub use error::AgentError;
pub use volumes::VolumeSettings;

use crate::address::Interfaces;
use crate::context::Context as _;
use crate::devices;
use crate::dns::supervisor::{self, DnsSupervisor};
use crate::firewall::Firewall;
use crate::host;
use crate::image::folder;
use crate::image::registries::Registries;
use crate::image::store::ImageStore;
use crate::meter::HostMeter;
use crate::network::bridge::Bridge;
use crate::network::cni::plugins::{self, CniNetwork};
use crate::network::cni::{Cni, CniPaths};
use crate::network::kernel::{self, KernelRoutes, RoutingMode};
use crate::network::policy::NftablesPolicies;
use crate::network::private_address::PrivateAddress;
use crate::privileges;
use crate::runtime::cri::Cri;
use crate::runtime::embedded::Embedded;
use crate::runtime::handler::{self, HandlerFlag};
use crate::runtime::oci;
use crate::runtime::shim_program;
use crate::runtime::start_health::StartHealth;
use crate::service_proxy::choice::ProxyChoice;
use crate::service_proxy::presence;
use crate::shim::protocol::Engine;
use crate::short_hash;
use crate::state_file::DiskStateFile;
use crate::volume::Directory;
use crate::volume::layout::Layout;
use crate::volume::local::LocalDriver;
use engine::ChosenEngine;
use futures::future::BoxFuture;
use link::quic::Endpoint;
use model::ip_family::IpFamilies;
use network_monitor::{MonitorSettings, NetworkMonitor, NetworkParts};
use node::agent::resource_settings::ResourceSettings;
use node::agent::{Agent, AgentParts, IdentityFiles, NodeIdentity, PodInterfaces, Renewal};
use node::agent::{ImageSharing, KnownMembers, NodeSettings, PullRecords};
use node::dns::{ClusterDns, NoDns};
use node::network::NetworkError;
use node::network::PodNetwork;
use node::network::policy::{PolicyFilter, PolicyTable};
use node::network::routes::{NoRoutes, Routes};
use node::pod::sysctl::SysctlPattern;
use node::runtime::{PidLimit, Runtime, RuntimeError, RuntimeInfo, TRIAL_RUNS};
use node::service_proxy::ServiceProxy;
use node::state_file::StateFile;
use node::volume::driver::VolumeDriver;
use rt::IgnoreError as _;
use std::collections::BTreeMap;
use std::fs::TryLockError;
use std::net::IpAddr;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use trial::Trial;

/// The host's resolver configuration.
const RESOLVER: &str = "/etc/resolv.conf";

/// The file in the agent's directory that says what the embedded runtime's pods lack on this
/// machine, and why. The agent writes it before it connects.
pub const LIMITATIONS_FILE: &str = "limitations.txt";
/// A running agent has a lock on this file.
const LOCK_FILE: &str = "agent.lock";
/// The file beside it that says why the trial pod has failed at the agent's start. It is empty if
/// the pod has run.
pub const PROBLEM_FILE: &str = "problem.txt";

#[derive(Clone, Debug)]
pub struct Config {
    pub name: String,
    pub dir: PathBuf,
    /// Link addresses of members.
    pub join: Vec<String>,
    /// The join token. Only the first start needs it.
    pub token: Option<String>,
    pub node: NodeSettings,
    /// In a family without one, the node follows the address from which it reaches the members.
    pub node_ips: Vec<IpAddr>,
    pub runtime: RuntimeChoice,
    /// The OCI runtime programs that RuntimeClasses can select.
    pub runtime_handlers: Vec<HandlerFlag>,
    /// Where the CNI plug-ins are that attach pods; `None` for Rutter's bridge.
    pub cni: Option<CniPaths>,
    /// How packets reach the pods of other nodes.
    pub pod_routes: RoutingMode,
    /// `None` chooses the Service proxy by the agent's rights and its runtime.
    pub services: Option<ProxyChoice>,
    pub images: ImageSettings,
    pub volumes: VolumeSettings,
    pub resources: ResourceSettings,
    /// The absolute path of the file that replaces `/etc/resolv.conf` for pods and their DNS.
    pub resolv_conf: Option<PathBuf>,
    /// The sysctls beyond the safe ones that pods may set.
    pub allowed_unsafe_sysctls: Vec<SysctlPattern>,
    /// `None` chooses 10250, and 0 opens no port.
    pub kubelet_port: Option<u16>,
    /// The binary that has the shim, and that the built-in image contains.
    pub binary: PathBuf,
}

/// How the node pulls images.
#[derive(Clone, Debug)]
pub struct ImageSettings {
    pub registries: Registries,
    /// The folder whose archives are imported at the start.
    pub archives: Option<PathBuf>,
    /// The size limit of one image. A CRI runtime does not apply it.
    pub gibibytes_max: u32,
    pub sharing: ImageSharing,
}

impl Default for ImageSettings {
    fn default() -> Self {
        let gibibytes_max = crate::limits::IMAGE_GIBIBYTES_MAX;
        Self {
            registries: Registries::default(),
            archives: None,
            gibibytes_max,
            sharing: ImageSharing::default(),
        }
    }
}

/// An agent that has its directory to itself and is ready to connect.
pub struct LinuxAgent {
    pub agent: Agent,
    background: Background,
    /// Two agents in one directory would undo each other's work.
    lock: std::fs::File,
    /// Shows the machine's other agents that this one runs.
    presence: Option<std::os::unix::net::UnixDatagram>,
}

/// The machine's work beside the agent.
struct Background {
    /// Serves the kubelet port and follows the machine's address. It never ends.
    running: BoxFuture<'static, ()>,
    /// `None` without a pod network.
    monitor: Option<NetworkMonitor>,
}

impl LinuxAgent {
    /// Joins the cluster unless the directory already has an identity, then opens the runtime, the
    /// network and the volumes.
    ///
    /// # Errors
    /// One line that tells the operator what to fix.
    pub fn open(config: &Config) -> BoxFuture<'_, Result<Self, AgentError>> {
        Box::pin(async move {
            create_private_dir(&config.dir)?;
            let dir = config.dir.canonicalize().at(&config.dir)?;
            let lock = lock_dir(&dir)?;
            let presence = presence::announce(&config.name);
            let (agent, background) = open_agent(config, &dir).await?;
            Ok(Self { agent, background, lock, presence })
        })
    }

    /// Runs the agent until `stopped` ends. Pods keep running after that, unless the machine shuts
    /// down.
    pub async fn run(self, stopped: impl Future<Output = ()>) {
        let Self { agent, background, lock: _lock, presence: _presence } = self;
        let (shut_down, shutdown) = tokio::sync::oneshot::channel();
        let stopping = async {
            stopped.await;
            if host::is_shutting_down().await && shut_down.send(()).is_ok() {
                std::future::pending().await
            }
        };
        // The monitor has a task of its own, so that its frequent timer does not poll the agent.
        let (stop, stopped) = tokio::sync::oneshot::channel::<()>();
        let start =
            |monitor: NetworkMonitor| rt::spawn("network monitor", monitor.run_until(stopped));
        let monitoring = background.monitor.map(start);
        rt::race(stopping, rt::race(agent.with_shutdown(shutdown).run(), background.running)).await;
        drop(stop);
        if let Some(monitoring) = monitoring {
            monitoring.await.ignore_error("a task that has panicked has already ended");
        }
    }
}

async fn open_agent(config: &Config, dir: &Path) -> Result<(Agent, Background), AgentError> {
    check_runtime_flags(config).await?;
    config.node_ips.iter().copied().try_for_each(check_node_ip)?;
    let identity = identity::load_or_join(&join_flags(config), dir).await?;
    let endpoint = Endpoint::dial(&identity.identity())?;
    let members = known_members(dir, &identity).await?;
    check_families(config, identity.families)?;
    let addresses = families::addresses(identity.families, &config.node_ips, &members).await?;
    let ips: Vec<IpAddr> = addresses.iter().map(|own| own.ip).collect();
    let mut machine = host::detect(ips[0], dir);
    machine.families = identity.families;
    machine.secondary_ip = ips.get(1).copied();
    machine.node.clone_from(&config.node);
    machine.resources.clone_from(&config.resources);
    if let Some(resource) = machine.overreserved_resource() {
        return Err(AgentError::Overreserved(resource));
    }
    machine.allowed_unsafe_sysctls.clone_from(&config.allowed_unsafe_sysctls);
    if let Some(path) = &config.resolv_conf {
        machine.resolver = host::parse_resolv_conf(&rt::input::read_text(path).at(path)?);
    }

    let mtu = kernel::pod_mtu(identity.families, &ips, config.pod_routes).await;
    let private = PrivateAddress::of(ips[0]);
    let pods = pod_network(&identity, dir).with_mtu(mtu).with_private_address(private);
    let plugins = open_plugins(config, &pods, dir)?;
    let pods = PodNetworks { bridge: Arc::new(pods), plugins };
    let OpenedRuntime { runtime, network, cni } = open_runtime(config, dir, pods).await?;
    if network.is_some() {
        // nftables rules exist before the first pod does. This directory tells `purge` to remove
        // them.
        create_private_dir(&dir.join("network"))?;
        crate::network::neighbours::reserve(config.resources.pods_max);
    }
    let bridge = if cni.is_none() { network.clone() } else { None };
    let (network, routes) = open_network(network, cni, &identity, dir, &ips, config.pod_routes);
    let services =
        open_service_proxy(config, dir, identity.families, private, network.as_deref()).await?;
    let names = open_dns(config, dir, &runtime.info());
    report_limitations(config, dir, &runtime.info());

    let may_mount = privileges::may_mount() && !runtime.info().plain_processes;
    let layout = config.volumes.apply(dir, may_mount)?;
    let (plugins, _) = volumes::open_plugins(&identity.node, dir, &machine.boot_id).await?;
    let devices = may_mount.then(|| devices::start(dir, &layout, &machine.boot_id)).transpose()?;
    create_private_dir(&dir.join("pulls"))?;
    let pull_file = Arc::new(DiskStateFile::new(&dir.join("pulls")));
    let image_dir = runtime.info().image_dir.unwrap_or_else(|| dir.to_owned());
    let meter = Arc::new(HostMeter::new(&layout.pods(), &image_dir, dir));
    let flags = (addresses, config.kubelet_port);
    let served =
        moves::serve(flags, dir, &identity, &members, &mut machine, &runtime, &meter).await;
    let mut parts = NetworkParts { routes, services, names };
    let monitor = network.is_some().then(|| {
        let settings = MonitorSettings {
            agent: agent_id(&identity.node, dir),
            cluster: identity.cluster.clone(),
            families: identity.families,
            routing: config.pod_routes,
            bridge,
            kubelet_port: machine.kubelet_port,
        };
        NetworkMonitor::new(settings, &mut parts)
    });
    let NetworkParts { routes, services, names } = parts;
    let agent = Agent::new(AgentParts {
        node: identity.node.clone(),
        members,
        sessions: Arc::new(endpoint.clone()),
        state_file: Arc::new(DiskStateFile::new(dir)),
        cluster_file: Some(Arc::new(DiskStateFile::cluster(dir))),
        machine,
        meter,
        runtime,
        policies: network.is_some().then(|| open_policies(&identity, dir)),
        network,
        services,
        routes,
        names,
        volumes: Arc::new(Directory::new(dir)),
        drivers: volume_drivers(dir),
        plugins,
        devices,
        pull_records: PullRecords::new(pull_file, config.images.sharing),
        logs: layout.pod_logs(),
    });
    create_private_dir(&dir.join("generation"))?;
    let file = Arc::new(DiskStateFile::new(&dir.join("generation")));
    let agent = agent.with_generation_file(node::agent::GenerationFile {
        file,
        cluster: identity.cluster.clone(),
    });
    let files = Arc::new(IdentityFiles(dir.to_owned()));
    let renewal = Renewal::new(files, Arc::new(endpoint), identity, config.token.clone());
    let agent = agent.with_renewal(renewal).with_kubelet_port(served.port);
    let agent = agent.with_moves(served.moves);
    let (agent, monitor) = match monitor {
        Some((monitor, checks)) => (agent.with_network_checks(checks), Some(monitor)),
        None => (agent, None),
    };
    Ok((agent, Background { running: served.running, monitor }))
}

/// Checks the address that the operator has chosen for the node.
///
/// # Errors
/// If the machine does not have the address.
pub fn check_node_ip(ip: IpAddr) -> Result<(), AgentError> {
    if Interfaces::read().has(ip) { Ok(()) } else { Err(AgentError::NodeIpNotLocal(ip)) }
}

fn report_limitations(config: &Config, dir: &Path, runtime: &RuntimeInfo) {
    for limitation in &runtime.limitations {
        tracing::warn!("{limitation}");
    }
    // Those of a CRI runtime are the same on every machine.
    let is_embedded = !matches!(config.runtime, RuntimeChoice::Cri(_));
    let text = if is_embedded { runtime.limitations.join("\n") } else { String::new() };
    if let Err(error) = std::fs::write(dir.join(LIMITATIONS_FILE), text) {
        tracing::warn!(%error, "cannot save the limitations; `rutter up` will not print them");
    }
}

async fn known_members(dir: &Path, identity: &NodeIdentity) -> Result<KnownMembers, AgentError> {
    let dir = dir.join("members");
    create_private_dir(&dir)?;
    Ok(KnownMembers::load(identity.members.clone(), Arc::new(DiskStateFile::new(&dir))).await)
}

fn join_flags(config: &Config) -> identity::JoinFlags<'_> {
    let token = config.token.as_deref();
    let runtime = config.runtime.to_string();
    identity::JoinFlags { name: &config.name, join: &config.join, token, runtime }
}

/// Creates the agent's directory with mode 0700, because it holds the pods' Secrets and root file
/// systems.
fn create_private_dir(dir: &Path) -> Result<(), AgentError> {
    let made = std::fs::create_dir_all(dir)
        .and_then(|()| std::fs::set_permissions(dir, std::fs::Permissions::from_mode(0o700)));
    Ok(made.at(dir)?)
}

/// Locks the directory against a second agent.
fn lock_dir(dir: &Path) -> Result<std::fs::File, AgentError> {
    let path = dir.join(LOCK_FILE);
    let opened = std::fs::OpenOptions::new().create(true).append(true).open(&path);
    let file = opened.at(&path)?;
    match file.try_lock() {
        Ok(()) => Ok(file),
        Err(TryLockError::WouldBlock) => Err(AgentError::DirectoryInUse { dir: dir.to_owned() }),
        Err(TryLockError::Error(error)) => Ok(Err(error).cannot_on("lock", &path)?),
    }
}

/// A short id for the names of this agent's bridges, links and nftables tables. Several agents may
/// share a host.
fn agent_id(node: &str, dir: &Path) -> String {
    short_hash::hex_digits(&format!("{node} {}", dir.display()), 8)
}

fn pod_network(identity: &NodeIdentity, dir: &Path) -> Bridge {
    let id = agent_id(&identity.node, dir);
    Bridge::new(dir, &id, &format!("rub{id}")).with_families(identity.families)
}

/// Opens the network of `--network cni`. Each network can detach only its own pods, so a directory
/// keeps its network until it is purged.
fn open_plugins(
    config: &Config,
    bridge: &Bridge,
    dir: &Path,
) -> Result<Option<Arc<CniNetwork>>, AgentError> {
    let records = dir.join(plugins::DIR);
    let other = |network| AgentError::OtherNetwork { dir: dir.to_owned(), network };
    let Some(paths) = config.cni.clone() else {
        return if records.try_exists().at(&records)? { Err(other("cni")) } else { Ok(None) };
    };
    if !may_run_oci(config) {
        return Err(AgentError::CniWithoutOci);
    }
    if bridge.was_used()? {
        return Err(other("bridge"));
    }
    create_private_dir(&records)?;
    Ok(Some(Arc::new(CniNetwork::new(paths, dir, &agent_id(&config.name, dir)))))
}

fn volume_drivers(dir: &Path) -> Vec<Arc<dyn VolumeDriver>> {
    vec![Arc::new(LocalDriver::new(dir).with_mounts())]
}

/// The networks that can attach pods.
struct PodNetworks {
    bridge: Arc<Bridge>,
    /// Replaces the bridge.
    plugins: Option<Arc<CniNetwork>>,
}

impl PodNetworks {
    /// A trial of containers in these networks. It has no handlers yet.
    fn trial(
        &self,
        dir: &Path,
        binary: &Path,
        images: &ImageSettings,
    ) -> Result<Trial, AgentError> {
        let images = ImageStore::open(&dir.join("images"), binary)?
            .with_registries(images.registries.clone())
            .with_size_limit(images.gibibytes_max);
        Ok(Trial {
            dir: dir.to_owned(),
            binary: binary.to_owned(),
            engine: Engine::Oci,
            handlers: BTreeMap::new(),
            images: Arc::new(images),
            has_bridge: self.plugins.is_none(),
        })
    }
}

/// The program that executes CNI plug-ins.
enum CniCaller {
    /// A CRI runtime, with these directories.
    Runtime(CniPaths),
    Agent(Arc<CniNetwork>),
}

struct OpenedRuntime {
    runtime: Arc<dyn Runtime>,
    /// `None` if pods share the host network, or if the agent does not manage their network.
    network: Option<Arc<Bridge>>,
    /// `None` if no CNI plug-ins attach the pods.
    cni: Option<CniCaller>,
}

/// Refuses flags that the runtime cannot apply, before the node uses its token.
async fn check_runtime_flags(config: &Config) -> Result<(), AgentError> {
    if !config.runtime_handlers.is_empty() {
        if !may_run_oci(config) {
            return Err(AgentError::HandlerWithoutOci);
        }
        handler::find_all(&config.runtime_handlers).await?;
    }
    if matches!(config.runtime, RuntimeChoice::Cri(_)) {
        if !config.images.registries.is_default() {
            return Err(AgentError::RegistryWithCri);
        }
        if config.images.gibibytes_max != ImageSettings::default().gibibytes_max {
            return Err(AgentError::FlagWithCri("--max-image-gib"));
        }
        if config.images.archives.is_some() {
            return Err(AgentError::FlagWithCri("--images-dir"));
        }
        if matches!(config.resources.containers.pod_pids, Some(PidLimit::AtMost(_))) {
            return Err(AgentError::FlagWithCri("--pod-max-pids"));
        }
    } else if config.resources.containers.need_isolation() && !may_run_oci(config) {
        return Err(AgentError::RestrictionWithoutContainers);
    }
    Ok(())
}

/// Refuses the parts that know only IPv4 in a cluster with IPv6. CNI plug-ins would attach pods
/// without the source checks on which NetworkPolicies rely.
fn check_families(config: &Config, families: IpFamilies) -> Result<(), AgentError> {
    families::check_flag("--node-external-ip", &config.node.external_ips, families)?;
    if !families.has_ipv6() {
        return Ok(());
    }
    let flag = match (&config.runtime, config.services) {
        (RuntimeChoice::Cri(_), _) => "--runtime cri".to_owned(),
        _ if config.cni.is_some() => "--network cni".to_owned(),
        (_, Some(proxy @ (ProxyChoice::Iptables | ProxyChoice::External))) => {
            format!("--services {proxy}")
        }
        _ => return Ok(()),
    };
    Err(AgentError::OnlyIpv4(flag))
}

fn may_run_oci(config: &Config) -> bool {
    matches!(config.runtime, RuntimeChoice::Auto | RuntimeChoice::Oci)
        && privileges::denial().is_none()
}

async fn open_runtime(
    config: &Config,
    dir: &Path,
    pods: PodNetworks,
) -> Result<OpenedRuntime, AgentError> {
    if let RuntimeChoice::Cri(socket) = &config.runtime {
        return open_cri(socket, pods, config.resources.containers.log_file_bytes).await;
    }
    let containers = pods.trial(dir, &config.binary, &config.images)?;
    let ChosenEngine { trial, limitations } =
        engine::choose(containers, &config.runtime, &config.runtime_handlers).await?;
    // A new node is not Ready anyway until it has its network, so its trial runs beside that. Any
    // other node would turn NotReady meanwhile.
    let is_new = !dir.join(PROBLEM_FILE).exists();
    let problem = if is_new { Some(TRIAL_RUNS.into()) } else { first_trial(&trial, || ()).await };

    if let Some(archives) = &config.images.archives {
        folder::start_import(trial.images.clone(), archives).await?;
    }
    let (opened, starts) = open_embedded(trial.clone(), pods, limitations, &config.runtime).await?;
    starts.problem.send_replace(problem);
    rt::spawn_may_block("trial pods", async move {
        if is_new {
            let early = starts.clone();
            let passed = move || early.problem.send_modify(|problem| *problem = None);
            starts.problem.send_replace(first_trial(&trial, passed).await);
        }
        trial.monitor(starts).await;
    });
    Ok(opened)
}

/// Returns and saves why no pod can start.
async fn first_trial(trial: &Trial, passed: impl FnOnce() + Send + 'static) -> Option<String> {
    let problem = engine::first_problem(trial, passed).await;
    let text = problem.as_deref().unwrap_or_default();
    if let Err(error) = std::fs::write(trial.dir.join(PROBLEM_FILE), text) {
        tracing::warn!(%error, "cannot save the trial's result; `rutter up` will report it late");
    }
    problem
}

/// Opens the runtime that the directory was used with, and starts no trial pod.
async fn open_runtime_to_purge(
    dir: &Path,
    binary: &Path,
    identity: &NodeIdentity,
) -> Result<OpenedRuntime, AgentError> {
    let pods = PodNetworks { bridge: Arc::new(pod_network(identity, dir)), plugins: None };
    // In a cluster with IPv6, the node has refused the CRI runtime with which it joined.
    if let Ok(RuntimeChoice::Cri(socket)) = identity.runtime.parse()
        && !identity.families.has_ipv6()
    {
        return open_cri(&socket, pods, None).await;
    }
    let mut trial = pods.trial(dir, binary, &ImageSettings::default())?;
    trial.remove().await?;

    if !dir.join("network").try_exists().at(dir)? {
        trial.engine = Engine::Process;
    } else if let Some(denial) = privileges::denial() {
        return Err(AgentError::ContainersDenied(denial));
    }
    Ok(open_embedded(trial, pods, Vec::new(), &RuntimeChoice::Auto).await?.0)
}

async fn open_cri(
    socket: &Path,
    pods: PodNetworks,
    log_file_bytes: Option<u64>,
) -> Result<OpenedRuntime, AgentError> {
    let opened = Cri::open(socket, log_file_bytes).await.map_err(|source| match source {
        // The runtime has answered, and this error names the remedy.
        RuntimeError::Config(_) => AgentError::from(source),
        _ => AgentError::CriUnreachable { socket: socket.to_owned(), source },
    })?;
    Ok(OpenedRuntime {
        cni: Some(CniCaller::Runtime(opened.cni.clone())),
        runtime: Arc::new(opened),
        network: nix::unistd::geteuid().is_root().then_some(pods.bridge),
    })
}

/// Opens the embedded runtime with the settings of the trial.
async fn open_embedded(
    trial: Trial,
    pods: PodNetworks,
    limitations: Vec<String>,
    choice: &RuntimeChoice,
) -> Result<(OpenedRuntime, Arc<StartHealth>), AgentError> {
    let Trial { dir, binary, engine, handlers, images, .. } = trial;
    let attaching: Arc<dyn PodNetwork> = match &pods.plugins {
        Some(plugins) => plugins.clone(),
        None => pods.bridge.clone(),
    };
    let runtime = Embedded::open(&dir, &binary, engine, images, attaching, limitations).await?;

    let mut runtime = runtime.with_small_shim(shim_program::install(&binary, &dir));
    runtime.needs_approval = engine == Engine::Process && *choice == RuntimeChoice::Fallback;

    let starts = runtime.starts.clone();
    let opened = OpenedRuntime {
        runtime: Arc::new(runtime.with_handlers(handlers)),
        network: (engine == Engine::Oci).then_some(pods.bridge),
        cni: pods.plugins.map(CniCaller::Agent),
    };
    Ok((opened, starts))
}

type OpenedNetwork = (Option<Arc<dyn PodNetwork>>, Vec<Arc<dyn Routes>>);

/// Opens the local pod network and the routes to other nodes. `ips` are the host's addresses.
fn open_network(
    network: Option<Arc<Bridge>>,
    cni: Option<CniCaller>,
    identity: &NodeIdentity,
    dir: &Path,
    ips: &[IpAddr],
    mode: RoutingMode,
) -> OpenedNetwork {
    let Some(bridge) = network else { return (None, vec![Arc::new(NoRoutes)]) };
    // CNI plug-ins may attach pods to another link than the agent's bridge.
    let link = cni.is_none().then(|| bridge.name().to_owned());
    let id = agent_id(&identity.node, dir);
    let mut others: Vec<Arc<dyn Routes>> = Vec::new();
    for family in identity.families.iter() {
        let ip = ips.iter().copied().find(|ip| family.has(*ip));
        others.push(Arc::new(KernelRoutes::new(
            &identity.cluster,
            &id,
            family,
            ip,
            mode,
            link.clone(),
        )));
    }
    match cni {
        Some(CniCaller::Agent(network)) => (Some(network), others),
        Some(CniCaller::Runtime(paths)) => {
            // Such a node has only IPv4.
            let cni = Arc::new(Cni::new(paths, dir, bridge, others.remove(0)));
            (Some(cni.clone()), vec![cni])
        }
        None => (Some(bridge), others),
    }
}

/// Chooses the Service proxy. Rules in the kernel need a pod network, which implies root: on the
/// host network a Service's rule would apply to every program.
async fn open_service_proxy(
    config: &Config,
    dir: &Path,
    families: IpFamilies,
    private: Option<PrivateAddress>,
    network: Option<&dyn PodNetwork>,
) -> Result<Arc<dyn ServiceProxy>, AgentError> {
    let id = agent_id(&config.name, dir);
    match (network, config.services) {
        (None, None | Some(ProxyChoice::Userspace)) => {
            Ok(ProxyChoice::Userspace.open(&id, families, private))
        }
        (None, Some(_)) => Err(AgentError::ProxyWithoutPodNetwork),
        (Some(_), choice) => {
            let choice = choice.unwrap_or(ProxyChoice::Nftables);
            choice.replace_last(&id, dir, families).await?;
            Ok(choice.open(&id, families, private))
        }
    }
}

fn open_policies(identity: &NodeIdentity, dir: &Path) -> Arc<dyn PolicyFilter> {
    Arc::new(NftablesPolicies::new(&agent_id(&identity.node, dir)).with_families(identity.families))
}

/// Chooses the DNS server. It needs a pod network, and root to listen on port 53.
fn open_dns(config: &Config, dir: &Path, runtime: &RuntimeInfo) -> Arc<dyn ClusterDns> {
    if !runtime.pod_network || !nix::unistd::geteuid().is_root() {
        return Arc::new(NoDns);
    }
    let foreign_pods = runtime.foreign_addresses || config.cni.is_some();
    let resolver = config.resolv_conf.as_deref().unwrap_or(Path::new(RESOLVER));
    let id = agent_id(&config.name, dir);
    Arc::new(DnsSupervisor::new(dir, &config.binary, resolver, &id, foreign_pods))
}

/// Whether an agent runs in `dir`.
#[must_use]
pub fn is_running(dir: &Path) -> bool {
    std::fs::File::open(dir.join(LOCK_FILE)).is_ok_and(|file| file.try_lock_shared().is_err())
}

/// Stops all pods of the agent in `dir` and removes its state file, shims, namespaces, links, rules
/// and mounts. The agent must not be running. Returns the names of the removed pods.
///
/// # Errors
/// If something could not be removed.
pub fn purge<'a>(
    dir: &'a Path,
    binary: &'a Path,
) -> BoxFuture<'a, Result<Vec<String>, AgentError>> {
    Box::pin(async move {
        let dir = dir.canonicalize().at(dir)?;
        let Some(identity) =
            NodeIdentity::read(&dir).map_err(|error| AgentError::Identity(error.into()))?
        else {
            return Ok(Vec::new());
        };
        let _lock = lock_dir(&dir)?;
        DiskStateFile::new(&dir).remove().await?;
        DiskStateFile::cluster(&dir).remove().await?;
        if dir.join(plugins::DIR).try_exists().at(&dir)? {
            // First, because a plug-in may need its own pod.
            let id = agent_id(&identity.node, &dir);
            CniNetwork::new(CniPaths::default(), &dir, &id).purge().await;
        }
        let OpenedRuntime { runtime, network, cni } =
            open_runtime_to_purge(&dir, binary, &identity).await?;
        let (network, routes) = open_network(network, cni, &identity, &dir, &[], RoutingMode::None);
        let proxy =
            if network.is_some() { ProxyChoice::last(&dir)? } else { ProxyChoice::Userspace };
        let services = proxy.open(&agent_id(&identity.node, &dir), identity.families, None);
        let volumes = Directory::new(&dir);
        let (plugins, csi) = volumes::open_plugins(&identity.node, &dir, "").await?;
        csi.settle().await;
        let interfaces = PodInterfaces {
            metrics: Default::default(),
            node: identity.node.clone(),
            runtime,
            network: network.clone(),
            volumes: Arc::new(volumes.clone()),
            drivers: volume_drivers(&dir),
            plugins,
            devices: None,
            pull_records: PullRecords::default(),
            logs: Layout::of(&dir).pod_logs(),
        };
        let pods = interfaces.remove_all_pods().await.map_err(AgentError::RemovePods)?;
        volumes.release()?;
        services.remove().await?;
        for routes in routes {
            routes.remove().await?;
        }
        if dir.join(supervisor::DIR).try_exists().at(&dir)? {
            let id = agent_id(&identity.node, &dir);
            DnsSupervisor::new(&dir, binary, Path::new(RESOLVER), &id, false).remove().await?;
        }
        if let Some(network) = network {
            network.purge().await;
            Firewall::new(&agent_id(&identity.node, &dir), identity.families.iter())
                .remove()
                .await?;
            match open_policies(&identity, &dir).apply(&PolicyTable::default()).await {
                Ok(()) => {}
                Err(NetworkError::Nft(error)) if crate::nft::is_unavailable(&error) => {}
                Err(error) => tracing::warn!(%error, "the rules of NetworkPolicies stay in effect"),
            }
            oci::remove_empty_cgroups()?;
        }
        Ok(pods)
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::shim::protocol::write_file;

    #[test]
    fn only_the_owner_can_read_the_agent_directory() {
        let dir = tempfile::tempdir().expect("a directory");
        let own = dir.path().join("node");
        let file = dir.path().join("node/container.json");
        let mode =
            |path: &Path| std::fs::metadata(path).expect("is there").permissions().mode() & 0o777;
        std::fs::create_dir(&own).expect("made by an earlier version");
        std::fs::set_permissions(&own, std::fs::Permissions::from_mode(0o755)).expect("sets");
        create_private_dir(&own).expect("restricts");
        write_file(&file, &"secret").expect("writes");
        assert_eq!((mode(&own), mode(&file)), (0o700, 0o600));
    }
}
