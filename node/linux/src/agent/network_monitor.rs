//! Keeps the machine's firewall open for the node's pods, and checks that their network works.
//!
//! # How it works
//!
//! One task does both, because a failed check is the reason to look at the firewall again, and a
//! change of the firewall is the reason for a check. It learns what the network should be from the
//! agent's own updates (`applied.rs`), and sends the agent only results that have changed.
//!
//! # What must stay true
//!
//! - A path is reported only after it has failed for `PATHS_BROKEN_AFTER`, although all rules were
//!   applied again. So the reload of a firewall takes no pod out of its Service.
//! - The first result always comes, because a new node waits for it.
//! - An idle node runs no program here, and writes nothing to the log.
mod applied;

use crate::firewall::{Firewall, Openings, PodOpenings, Port, PublicPort};
use crate::limits::{
    FIREWALL_POLL, PATHS_BROKEN_AFTER, PATHS_EVERY, PATHS_FIRST_WAIT, PATHS_RETRY, PATHS_SETTLE,
    PATHS_WORKING_AFTER,
};
use crate::network::bridge::Bridge;
use crate::network::kernel::{RoutingMode, tunnel_name};
use crate::network::paths::{self, Destinations, Path};
use crate::network::probe_pods::ProbePods;
use crate::nft;
use applied::{Applied, AppliedDns, AppliedRoutes, Noted, NotedRoutes};
use futures::FutureExt as _;
use ipnet::IpNet;
use model::ip_family::{IpFamilies, IpFamily};
use node::dns::ClusterDns;
use node::network::checks::NetworkCheck;
use node::network::routes::Routes;
use node::network::{NetworkError, VXLAN_PORT};
use node::service_proxy::ServiceProxy;
use node::service_proxy::table::Protocol;
use rt::IgnoreError as _;
use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::sync::{Arc, Weak};
use tokio::sync::mpsc::{self, UnboundedReceiver, UnboundedSender};
use tokio::sync::watch;

/// What does not change while the agent runs.
pub(super) struct MonitorSettings {
    pub(super) agent: String,
    pub(super) cluster: String,
    pub(super) families: IpFamilies,
    pub(super) routing: RoutingMode,
    /// `None` if CNI plug-ins attach the pods. They serve only real pods, so no path is tried.
    pub(super) bridge: Option<Arc<Bridge>>,
    /// 0 if the node has none.
    pub(super) kubelet_port: u16,
}

/// The interfaces whose updates the monitor follows.
pub(super) struct NetworkParts {
    /// In the order of the IP families.
    pub(super) routes: Vec<Arc<dyn Routes>>,
    pub(super) services: Arc<dyn ServiceProxy>,
    pub(super) names: Arc<dyn ClusterDns>,
}

pub(super) struct NetworkMonitor {
    settings: MonitorSettings,
    applied: watch::Receiver<Applied>,
    results: UnboundedSender<NetworkCheck>,
    firewall: Firewall,
    needs: Needs,
    /// Why the last update of the firewall has failed.
    firewall_error: Option<String>,
    closed_ports: Option<String>,
    /// Whether bridged packets have passed netfilter at the last look, in each family.
    bridge_netfilter: Vec<bool>,
    paths: PathChecks,
}

/// What the applied network needs from the firewall.
#[derive(Default)]
struct Needs {
    /// The version of `Applied` from which the others were computed.
    version: u64,
    openings: Openings,
    public_ports: Vec<PublicPort>,
}

#[derive(Default)]
struct PathChecks {
    /// The last result that was sent.
    reported: Option<Option<String>>,
    tried_at: Option<rt::Instant>,
    api_tried_at: Option<rt::Instant>,
    failing_since: Option<rt::Instant>,
    working_since: Option<rt::Instant>,
    /// Whether the kernel's rules have changed since the last try.
    is_outdated: bool,
    /// The probe pods for which the probe Service was written.
    served: Weak<ProbePods>,
}

/// Why a try has failed.
enum PathFailure {
    Broken(BTreeSet<Path>),
    /// The text of an error that real pods get too.
    NotSetUp(String),
}

impl NetworkMonitor {
    /// Replaces `parts` with ones that inform the monitor. The receiver gets its results.
    pub(super) fn new(
        settings: MonitorSettings,
        parts: &mut NetworkParts,
    ) -> (Self, UnboundedReceiver<NetworkCheck>) {
        let (sender, applied) = watch::channel(Applied::default());
        for (family, routes) in settings.families.iter().zip(&mut parts.routes) {
            let noted = Noted { inner: routes.clone(), applied: sender.clone() };
            *routes = Arc::new(NotedRoutes { family, noted });
        }
        parts.services = Arc::new(Noted { inner: parts.services.clone(), applied: sender.clone() });
        parts.names = Arc::new(Noted { inner: parts.names.clone(), applied: sender });

        let (results, receiver) = mpsc::unbounded_channel();
        let monitor = Self {
            firewall: Firewall::new(&settings.agent, settings.families.iter()),
            bridge_netfilter: settings.families.iter().map(nft::filters_bridges).collect(),
            settings,
            applied,
            results,
            needs: Needs::default(),
            firewall_error: None,
            closed_ports: None,
            paths: PathChecks::default(),
        };
        (monitor, receiver)
    }

    /// Works until `stopped` ends, and then removes the probe pods.
    pub(super) async fn run_until(mut self, stopped: impl Future) {
        rt::race(stopped.map(drop), self.run()).await;
        if let Some(bridge) = &self.settings.bridge
            && let Err(error) = bridge.remove_if_unused().await
        {
            tracing::warn!(%error, "the unused bridge stays until `rutter purge`");
        }
    }

    /// Ends only after the agent has.
    async fn run(&mut self) {
        if self.settings.bridge.is_none() {
            self.report(None);
        }
        // Until the first updates have ended, the rules of an earlier agent are the best there are.
        let families = self.settings.families.iter().count();
        let is_complete = |applied: &Applied| {
            applied.routes.len() == families && applied.services.is_some() && applied.dns.is_some()
        };
        let bridge = self.settings.bridge.clone();
        let attaching = attach_probe_pods(bridge, self.applied.clone(), families);
        let waiting = async {
            let has_begun = |applied: &Applied| applied.services.is_some();
            self.applied.wait_for(has_begun).await.ignore_error("the loop below then ends");
            let waited = rt::timeout(PATHS_FIRST_WAIT, self.applied.wait_for(is_complete));
            if waited.await.is_none() {
                // The node has no range, or one of its other conditions says what has failed.
                self.report(None);
                self.applied.wait_for(is_complete).await.ignore_error("the loop below then ends");
            }
        };
        futures::join!(attaching, waiting);

        while !self.results.is_closed() {
            self.keep_firewall_open().await;
            self.follow_bridge_netfilter();
            if self.are_paths_due() {
                self.check_paths().await;
            }
            let is_failing = self.paths.failing_since.is_some() && !self.is_reported_broken();
            let pause = if is_failing { PATHS_RETRY } else { FIREWALL_POLL };
            if let Some(Err(_)) = rt::timeout(pause, self.applied.changed()).await {
                return;
            }
        }
    }

    async fn keep_firewall_open(&mut self) {
        let is_new = self.needs.renew(&self.applied.borrow_and_update(), &self.settings);
        let result = self.firewall.open(&self.needs.openings).await;
        let is_changed = *result.as_ref().unwrap_or(&true);
        self.paths.is_outdated |= is_changed;

        let error = result.err().map(|error| error.to_string());
        if let Some(error) = error.as_ref().filter(|new| self.firewall_error.as_ref() != Some(new))
        {
            tracing::warn!(error, "cannot open the machine's firewall for pods; will retry");
        }
        self.firewall_error = error;

        if is_new || is_changed {
            let closed = self.firewall.closed_ports(&self.needs.public_ports);
            if closed != self.closed_ports {
                self.send(NetworkCheck::ClosedPorts(closed.clone()));
                self.closed_ports = closed;
            }
        }
    }

    /// The rules of Services depend on this setting, which Docker changes when it starts.
    fn follow_bridge_netfilter(&mut self) {
        let now: Vec<bool> = self.settings.families.iter().map(nft::filters_bridges).collect();
        if now != self.bridge_netfilter {
            self.bridge_netfilter = now;
            self.send(NetworkCheck::Outdated);
        }
    }

    fn is_reported_broken(&self) -> bool {
        matches!(self.paths.reported, Some(Some(_)))
    }

    fn are_paths_due(&self) -> bool {
        let pause = match &self.paths {
            PathChecks { failing_since: Some(_), .. } if !self.is_reported_broken() => PATHS_RETRY,
            // In a busy cluster, the agent's own updates change the rules all the time.
            PathChecks { is_outdated: true, .. } => PATHS_SETTLE,
            _ if self.is_reported_broken() => PATHS_SETTLE,
            _ => PATHS_EVERY,
        };
        self.paths.tried_at.is_none_or(|at| rt::now().since(at) >= pause)
    }

    async fn check_paths(&mut self) {
        let Some(bridge) = self.settings.bridge.clone() else { return };
        self.paths.is_outdated = false;
        let began = rt::now();
        let result = self.try_paths(&bridge).await;
        self.paths.tried_at = Some(rt::now());
        let Err(failure) = result else {
            self.paths.failing_since = None;
            // A network that fails now and then must not get pods again and again.
            let since = *self.paths.working_since.get_or_insert(began);
            if !self.is_reported_broken() || began.since(since) >= PATHS_WORKING_AFTER {
                self.report(None);
            }
            return;
        };
        self.paths.working_since = None;

        // Another program may have changed the bridge, or rules without a new fingerprint.
        self.firewall.forget();
        bridge.forget_setup().await;
        self.paths.served = Weak::new();
        let since = *self.paths.failing_since.get_or_insert(began);
        if since == began {
            self.send(NetworkCheck::Outdated);
        } else if began.since(since) >= PATHS_BROKEN_AFTER {
            let problem = self.explain(&bridge, failure).await;
            self.report(Some(problem));
        }
    }

    async fn try_paths(&mut self, bridge: &Bridge) -> Result<(), PathFailure> {
        let Some(mut destinations) = destinations(&self.applied.borrow(), &self.settings)? else {
            return Ok(());
        };
        let Some(pods) = bridge.probe_pods().await? else { return Ok(()) };
        if self.paths.served.upgrade().is_none_or(|served| !Arc::ptr_eq(&served, &pods)) {
            let ranges = &destinations.service_ranges;
            let written = paths::write_probe_service(bridge.table(), &pods, ranges).await;
            written.map_err(NetworkError::from)?;
            self.paths.served = Arc::downgrade(&pods);
        }

        // All nodes share the members, so changes of the rules must not multiply the calls.
        let is_recent = |at| rt::now().since(at) < PATHS_EVERY;
        let is_healthy = self.paths.failing_since.is_none() && !self.is_reported_broken();
        if is_healthy && self.paths.api_tried_at.is_some_and(is_recent) {
            destinations.api = None;
        } else {
            self.paths.api_tried_at = Some(rt::now());
        }
        let broken = paths::find_broken(&pods, &destinations).await?;
        if broken.is_empty() { Ok(()) } else { Err(PathFailure::Broken(broken)) }
    }

    /// The cause of a failure, and the command that helps.
    async fn explain(&self, bridge: &Bridge, failure: PathFailure) -> String {
        let broken = match failure {
            PathFailure::NotSetUp(error) => return format!("pods get no network: {error}"),
            PathFailure::Broken(broken) => broken,
        };
        let cause = match &self.firewall_error {
            Some(error) => format!("the firewall cannot be opened for them: {error}"),
            None => self.firewall.explain_drops(bridge.name(), &self.needs.openings.pods).await,
        };
        let mut nouns: Vec<&str> = broken.iter().map(|path| path.noun()).collect();
        let last = nouns.pop().expect("a failure has a broken path");
        let others = if nouns.is_empty() { String::new() } else { nouns.join(", ") + " and " };
        format!("pods cannot reach {others}{last}: {cause}")
    }

    fn report(&mut self, problem: Option<String>) {
        if self.paths.reported.as_ref() == Some(&problem) {
            return;
        }
        match &problem {
            Some(error) => tracing::error!(error, "the pod network fails; the node is NotReady"),
            None if self.is_reported_broken() => tracing::info!("the pod network works again"),
            None => {}
        }
        self.send(NetworkCheck::Paths(problem.clone()));
        self.paths.reported = Some(problem);
    }

    fn send(&self, check: NetworkCheck) {
        self.results.send(check).ignore_error("the loop ends when the agent has stopped");
    }
}

/// Attaches the probe pods as soon as the first routes are written, while Services and DNS start.
async fn attach_probe_pods(
    bridge: Option<Arc<Bridge>>,
    mut applied: watch::Receiver<Applied>,
    families: usize,
) {
    let routed = applied.wait_for(|applied| applied.routes.len() == families).await;
    // Another cluster may have the range if its routes cannot be written.
    let is_own = routed.is_ok_and(|applied| applied.routes.values().all(|one| one.is_written));
    if let Some(bridge) = bridge.filter(|_| is_own) {
        bridge.probe_pods().await.ignore_error("the first try repeats this, and reports the error");
    }
}

impl From<NetworkError> for PathFailure {
    fn from(error: NetworkError) -> Self {
        Self::NotSetUp(error.to_string())
    }
}

/// What the probe pod should reach. `None` while the routes cannot be written, which the Node
/// already reports. Another cluster may then have the node's range, and a bridge would disturb it.
fn destinations(
    applied: &Applied,
    settings: &MonitorSettings,
) -> Result<Option<Destinations>, PathFailure> {
    let primary = applied.routes.get(&settings.families.primary());
    let (Some(primary), Some(services)) = (primary, &applied.services) else { return Ok(None) };
    if applied.routes.values().any(|routes| !routes.is_written) {
        return Ok(None);
    }
    if let Some(error) = &services.error {
        return Err(PathFailure::NotSetUp(format!("cannot write the rules of Services: {error}")));
    }
    let server = SocketAddr::new(primary.own.gateway(), node::dns::config::PORT);
    let ranges = applied.routes.values().flat_map(|routes| &routes.filter.services);
    Ok(Some(Destinations {
        service_ranges: ranges.copied().collect(),
        dns: match &applied.dns {
            Some(AppliedDns::Serving(domain)) => Some((server, domain.clone())),
            Some(AppliedDns::Absent) | None => None,
        },
        api: services.api.clone(),
    }))
}

impl Needs {
    /// Returns whether `applied` has a new version.
    fn renew(&mut self, applied: &Applied, settings: &MonitorSettings) -> bool {
        if self.version == applied.version {
            return false;
        }
        let services = || applied.services.iter().flat_map(|services| services.ports.values());
        let is_gateway = |port: &Port| {
            applied.routes.values().any(|routes| port.address == Some(routes.own.gateway()))
        };
        // Pods call these ports on this machine, and those of other nodes do so from their machine.
        let endpoints = services().flat_map(|ports| &ports.endpoints);
        let mut ports: BTreeSet<Port> =
            endpoints.filter(|port| !is_gateway(port)).copied().collect();
        if settings.kubelet_port != 0 {
            ports.insert(Port {
                protocol: Protocol::Tcp,
                number: settings.kubelet_port,
                address: None,
            });
        }

        let mut openings = Openings { for_machines: ports.clone(), ..Openings::default() };
        if settings.routing == RoutingMode::Vxlan {
            let tunnel = Port { protocol: Protocol::Udp, number: VXLAN_PORT, address: None };
            openings.for_machines.insert(tunnel);
        }
        for (family, routes) in applied.routes.iter().filter(|(_, routes)| routes.is_written) {
            openings.machines.extend(routes.remote().map(|(_, machine)| machine));
            openings.pods.push(pod_openings(*family, routes, ports.clone(), settings));
        }
        let public_ports = services().flat_map(|ports| &ports.public).cloned().collect();
        *self = Self { version: applied.version, openings, public_ports };
        true
    }
}

fn pod_openings(
    family: IpFamily,
    routes: &AppliedRoutes,
    mut ports: BTreeSet<Port>,
    settings: &MonitorSettings,
) -> PodOpenings {
    let dns = SocketAddr::new(routes.own.gateway(), node::dns::config::PORT);
    ports.extend([Protocol::Tcp, Protocol::Udp].map(|protocol| Port::bound(protocol, dns)));

    let mut tunnel = None;
    let mut other_pods = Vec::new();
    if settings.routing != RoutingMode::Vxlan {
        let ranges = routes.remote();
        let ranges = ranges.map(|(range, _)| IpNet::new_assert(range.network(), range.length()));
        other_pods = IpNet::aggregate(&ranges.collect());
    } else if routes.remote().next().is_some() {
        tunnel = Some(tunnel_name(&settings.cluster, family));
    }
    PodOpenings {
        range: routes.own,
        bridge: settings.bridge.as_ref().map(|bridge| bridge.name().to_owned()),
        tunnel,
        other_pods,
        services: routes.filter.services.clone(),
        routed: routes.filter.routed.clone(),
        ports,
    }
}
