//! Keeps the node's network up to date: Service rules, routes to other nodes, DNS records and
//! NetworkPolicies. Each part has one update at a time, which is retried with back-off.
//!
//! # How it works
//!
//! A changed object only *schedules* an update of its parts, so that a burst of changes is applied
//! together. When the update is due, the loop calls `begin_due` and then `update`, which copies the
//! inputs from the cache and returns a future. A task runs the future, and `finish` takes its
//! result and schedules the next update.
//!
//! # What must stay true
//!
//! - Two updates of one part never overlap, so an older state cannot overwrite a newer one.
//! - An update that writes only the changes relies on the success of the one before it. After a
//!   failure, the next update writes everything.
use super::events::{Event, EventRecorder};
use super::machine::Machine;
use super::object_cache::{ObjectCache, ObjectKey};
use super::pod_state::PodState;
use super::policy_sync::{AppliedPolicies, PolicySync};
use super::service_sync::{NameSync, ProxySettings, ProxySync};
use crate::dns::{ClusterDns, DnsInputs};
use crate::limits::{
    FIRST_CHANGE_SETTLE, MAKE_WAIT_FIRST, MAKE_WAIT_MAX, POLICIES_EVERY, ROUTES_EVERY,
    ROUTES_PER_CHANGE_MIN, ROUTES_SETTLE_MAX, SERVICE_PORTS_EVERY, SERVICE_SETTLE,
};
use crate::network::PodNetwork;
use crate::network::conditions::NETWORK_UNAVAILABLE;
use crate::network::policy::PolicyFilter;
use crate::network::routes::{DesiredRoutes, ForwardFilter, Route, RouteChanges, Routes};
use crate::service_objects::{API_SERVICE, ServiceMap, decode_text};
use crate::service_proxy::members::Members;
use crate::service_proxy::{ServiceProxy, UnservedPort};
use api::kinds::core::node::POLICY_UNAVAILABLE;
use api::kinds::core::service::cluster_ips::ranges_of;
use api::parts::network::NetworkSettings;
use api::parts::{Choice, Part};
use api::pod_range::{Cidr, Cidrs};
use api::typed::core_v1::{ConfigMap, Service};
use api::typed::networking_v1::ServiceCIDR;
use futures::future::BoxFuture;
use model::backoff::doubling;
use model::injected_bugs::{Bug, injected};
use model::ip_family::{IpFamilies, IpFamily};
use model::revision::Millis;
use serde_json::Value;
use std::collections::BTreeSet;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

/// The interfaces that configure the network for all pods of the node.
#[derive(Clone)]
pub(crate) struct NetworkInterfaces {
    pub(crate) network: Option<Arc<dyn PodNetwork>>,
    pub(crate) services: Arc<dyn ServiceProxy>,
    /// In the order of the IP families.
    pub(crate) routes: Vec<Arc<dyn Routes>>,
    pub(crate) names: Arc<dyn ClusterDns>,
    pub(crate) policies: Option<Arc<dyn PolicyFilter>>,
}

/// The result of an update that was applied.
pub(crate) enum Applied {
    /// The reason why routes or DNS are impaired, if they are.
    Warning(Option<String>),
    /// The ports that the Service proxy could not open.
    Unserved(Vec<UnservedPort>),
    Policies(AppliedPolicies),
    /// Whether the changed routes were written. If not, all must be.
    RouteChanges(bool),
}

pub(crate) struct NetworkSync {
    interfaces: NetworkInterfaces,
    node: String,
    families: IpFamilies,
    /// The machine's address in each family that it has.
    host_ips: Vec<IpAddr>,
    external_ips: Vec<IpAddr>,
    /// The schedule of each part, in the order of `NetworkPart::ALL`.
    schedules: [UpdateSchedule; 4],
    pub(super) policies: PolicySync,
    /// The other nodes on the same machine. Service rules depend on these and on no other route.
    neighbours: Vec<Route>,
    /// The nodes whose routes have changed. `None`: the next update applies all routes.
    changed_routes: Option<BTreeSet<String>>,
    /// When all routes are applied again.
    check_routes_at: Millis,
    proxy: ProxySync,
    names: NameSync,
    /// When the Services with unserved ports or with addresses of machines are checked again.
    check_ports_at: Option<Millis>,
    unserved: Vec<UnservedPort>,
    /// Consecutive checks that left the same ports unserved.
    unserved_retries: u32,
}

impl NetworkSync {
    pub(crate) fn new(interfaces: NetworkInterfaces, node: &str, machine: &Machine) -> Self {
        Self {
            policies: PolicySync::new(
                machine.families.primary(),
                interfaces.policies.clone(),
                interfaces.network.as_deref(),
                &*interfaces.services,
            ),
            interfaces,
            node: node.to_owned(),
            families: machine.families,
            host_ips: host_ips(machine),
            external_ips: machine.node.external_ips.clone(),
            schedules: Default::default(),
            neighbours: Vec::new(),
            changed_routes: None,
            check_routes_at: Millis::EPOCH,
            proxy: ProxySync::default(),
            names: NameSync::default(),
            check_ports_at: None,
            unserved: Vec::new(),
            unserved_retries: 0,
        }
    }

    pub(crate) fn set_addresses(&mut self, machine: &Machine) {
        self.host_ips = host_ips(machine);
    }

    fn host_ip(&self, family: IpFamily) -> Option<IpAddr> {
        self.host_ips.iter().copied().find(|ip| family.has(*ip))
    }

    /// Returns each family of the cluster with the interface for its routes.
    fn routers(&self) -> impl Iterator<Item = (IpFamily, Arc<dyn Routes>)> {
        self.families.iter().zip(self.interfaces.routes.clone())
    }

    /// Schedules an update after a short delay, so that a burst of changes is applied together.
    pub(crate) fn schedule(&mut self, parts: &[NetworkPart], now: Millis) {
        if parts.contains(&NetworkPart::Routes) {
            self.changed_routes = None;
        }
        for part in parts {
            self.schedules[*part as usize].plan_change(now);
        }
    }

    /// Schedules an update of the routes. Its cost may grow with the cluster, so the delay grows
    /// too: one millisecond for each node.
    pub(crate) fn schedule_routes(&mut self, node: &str, cache: &ObjectCache, now: Millis) {
        let routes: Vec<Route> = cache.routes_to(node).collect();
        self.proxy.record_route(&routes);
        let is_neighbour = routes.iter().any(|route| self.host_ips.contains(&route.address))
            || self.neighbours.iter().any(|route| route.node == node);
        if let Some(changed) = &mut self.changed_routes {
            changed.insert(node.to_owned());
            if is_neighbour || changed.len() * ROUTES_PER_CHANGE_MIN > cache.routed_nodes() {
                self.changed_routes = None;
            }
        }

        let delay = Duration::from_millis(cache.routed_nodes() as u64).min(ROUTES_SETTLE_MAX);
        self.schedules[NetworkPart::Routes as usize].plan_change(now + delay);
    }

    /// Schedules an update of the policies after a pod of this node has changed.
    pub(crate) fn schedule_for_pod(&mut self, cache: &ObjectCache, now: Millis) {
        if self.policies.is_active(cache) {
            self.schedule(&[NetworkPart::Policies], now);
        }
    }

    pub(crate) fn next_update(&self) -> Option<Millis> {
        self.schedules.iter().filter_map(UpdateSchedule::next_due).min()
    }

    /// Returns a part whose update is due, and marks the update as running.
    pub(crate) fn begin_due(
        &mut self,
        cache: &mut ObjectCache,
        now: Millis,
    ) -> Option<NetworkPart> {
        let mut parts = NetworkPart::ALL.into_iter();
        let part = parts.find(|part| self.schedules[*part as usize].begin(now))?;
        if part == NetworkPart::Routes
            && (self.check_routes_at <= now || self.problem(part).is_some())
        {
            self.changed_routes = None;
        }
        let changed = cache.services.take_changed();
        self.names.pending.extend(changed.iter().cloned());
        self.proxy.pending.extend(changed);
        if part == NetworkPart::Services && self.check_ports_at.take_if(|at| *at <= now).is_some() {
            self.proxy.pending.extend(cache.services.exposed().iter().cloned());
            self.proxy.pending.extend(self.unserved.iter().map(|port| port.service.clone()));
        }
        Some(part)
    }

    /// Takes the part's inputs from the cache, and returns the call that applies them. `range` is
    /// the node's podCIDR.
    pub(crate) fn update<'a>(
        &mut self,
        part: NetworkPart,
        cache: &ObjectCache,
        range: Option<Cidrs>,
        domain: &str,
        pods: impl Iterator<Item = &'a PodState>,
    ) -> BoxFuture<'static, Result<Applied, String>> {
        let interfaces = self.interfaces.clone();
        let dns_is_off = cache.choice(Part::Dns) != Choice::Builtin;
        if range.is_none() && interfaces.network.is_some() {
            // A new node waits for the update that follows its range, so that one needs no rest.
            self.schedules[part as usize].began = None;
        }
        match part {
            NetworkPart::Routes => self.update_routes(cache, range),
            NetworkPart::Services => self.update_services(cache, range),
            NetworkPart::Policies => {
                let update = self.policies.update(cache, range, pods);
                Box::pin(async move { update.await.map(Applied::Policies) })
            }
            NetworkPart::Dns if dns_is_off => {
                self.names.reset();
                Box::pin(async move {
                    let removed = interfaces.names.remove().await;
                    removed.map(|()| Applied::Warning(None)).map_err(|error| error.to_string())
                })
            }
            NetworkPart::Dns => {
                let settings = cache.get(&dns_config_key()).cloned();
                let services = ServiceMap::new();
                // The server listens in the primary family, and has the records of both.
                let range = range.map(Cidrs::primary);
                let inputs = DnsInputs { domain: domain.to_owned(), range, services, settings };
                let update = self.names.update(interfaces.names, inputs, cache);
                Box::pin(async move { update.await.map(Applied::Warning) })
            }
        }
    }

    /// Returns the call that updates the routes to other nodes. It writes only the changed routes
    /// if those are known, because writing all of them costs more with each node. `own` is this
    /// node's podCIDR.
    fn update_routes(
        &mut self,
        cache: &ObjectCache,
        own: Option<Cidrs>,
    ) -> BoxFuture<'static, Result<Applied, String>> {
        // In both cases, the changes from now on are collected for the next update.
        if let Some(nodes) = self.changed_routes.replace(BTreeSet::new()) {
            let mut calls = Vec::new();
            for (family, routes) in self.routers() {
                let route = |node| cache.routes_to(node).find(|route| family.has(route.address));
                let changed: RouteChanges =
                    nodes.iter().map(|node| (node.clone(), route(node))).collect();
                calls.push((routes, changed));
            }
            return Box::pin(async move {
                let mut updated = true;
                for (routes, changed) in calls {
                    updated &= change_routes(&*routes, &changed).await;
                }
                // After `false`, `finish` schedules a complete update at once.
                Ok(Applied::RouteChanges(updated))
            });
        }

        // This is a complete update. The Service rules depend on the other nodes of this machine,
        // so they are updated too if those nodes have changed.
        let others: Vec<Route> = cache.routes().collect();
        let on_host = others.iter().filter(|route| self.host_ips.contains(&route.address));
        if std::mem::replace(&mut self.neighbours, on_host.cloned().collect()) != self.neighbours {
            // A time in the past makes that update due at once.
            self.schedules[NetworkPart::Services as usize].plan(Millis::EPOCH);
        }

        let settings = NetworkSettings(cache.get(&ObjectKey::parts()));
        let any_pod_source = !settings.checks_pod_sources();
        let mut calls = Vec::new();
        for (family, routes) in self.routers() {
            let is_of_family = |range: &Cidr| range.family() == family;
            let routed = settings.routed_networks().into_iter().map(Cidr::from);
            let desired = DesiredRoutes {
                own: own.and_then(|own| own.of_family(family)),
                address: self.host_ip(family),
                others: others.iter().filter(|route| family.has(route.address)).cloned().collect(),
                filter: ForwardFilter {
                    services: service_ranges(cache).filter(is_of_family).collect(),
                    routed: routed.filter(is_of_family).collect(),
                    any_pod_source,
                },
            };
            calls.push((routes, desired));
        }
        let interfaces = self.interfaces.clone();
        Box::pin(async move {
            // Another program may have flushed the nftables rules. A complete update also runs
            // periodically, so it is the place to restore them.
            interfaces.services.restore().await.map_err(|error| error.to_string())?;
            if let Some(network) = &interfaces.network {
                network.set_source_checks(!any_pod_source);
                network.restore().await.map_err(|error| error.to_string())?;
            }

            // The failure of one family must not leave the other without its routes and filters.
            let mut results = Vec::new();
            for (routes, desired) in calls {
                results.extend(routes.apply(&desired).await.transpose());
            }
            let warnings: Result<Vec<String>, _> = results.into_iter().collect();
            let warnings = warnings.map_err(|error| error.to_string())?;
            Ok(Applied::Warning((!warnings.is_empty()).then(|| warnings.join("; "))))
        })
    }

    /// Returns the call that updates the Service rules. `own` is this node's podCIDR.
    fn update_services(
        &mut self,
        cache: &ObjectCache,
        own: Option<Cidrs>,
    ) -> BoxFuture<'static, Result<Applied, String>> {
        let proxy = self.interfaces.services.clone();
        let mut neighbours: Vec<String> =
            self.neighbours.iter().map(|route| route.node.clone()).collect();
        neighbours.dedup();
        // Leave the machine's ports only to an agent that really runs here.
        neighbours.retain(|other| self.node < *other || proxy.shares_machine_with(other));
        let dns_is_off = cache.choice(Part::Dns) != Choice::Builtin;
        let settings = ProxySettings {
            node: self.node.clone(),
            zone: cache
                .node(&self.node)
                .and_then(|node| node.metadata().labels().get("topology.kubernetes.io/zone"))
                .map(Into::into),
            address: self.host_ips.first().copied(),
            other_addresses: self
                .host_ips
                .iter()
                .skip(1)
                .chain(&self.external_ips)
                .copied()
                .collect(),
            own,
            others: self.neighbours.clone(),
            neighbours,
            dns_address: if dns_is_off { own.map(|own| own.primary().gateway()) } else { None },
            service_ranges: service_ranges(cache).collect(),
            members: Members::new(&cache.services.objects(API_SERVICE).slices),
        };
        let update = self.proxy.update(proxy, settings, cache, &self.unserved);
        Box::pin(async move { update.await.map(Applied::Unserved) })
    }

    /// Records the result of an update, and schedules the part's next one. Returns whether the
    /// part's problem has changed, which the caller then reports.
    pub(crate) fn finish(
        &mut self,
        part: NetworkPart,
        result: Result<Applied, String>,
        now: Millis,
    ) -> bool {
        // A successful single change does not postpone the periodic check of all routes, or a
        // steady flow of such changes would prevent that check for ever.
        if part == NetworkPart::Routes && !matches!(result, Ok(Applied::RouteChanges(_))) {
            self.check_routes_at = now + ROUTES_EVERY;
        }

        // Let the part record its success. What remains of the result is a warning, if any.
        let result = result.map(|applied| match applied {
            Applied::RouteChanges(is_written) => {
                // If the single changes could not be written, a complete update is due now.
                if !is_written {
                    self.check_routes_at = now;
                }
                self.schedules[part as usize].plan(self.check_routes_at);
                None
            }
            Applied::Warning(warning) => warning,
            Applied::Unserved(ports) => self.retry_unserved(ports, now),
            Applied::Policies(applied) => self.policies.record_success(applied),
        });

        // After a failure, the agent does not know which rules are in effect, so the next update
        // must write all of them. For routes, `begin_due` sees the problem and does that.
        match part {
            _ if result.is_ok() => {}
            NetworkPart::Routes => {}
            NetworkPart::Services if injected(Bug::FailedServiceUpdateLost) => {}
            NetworkPart::Services => self.proxy.reset(),
            NetworkPart::Dns => self.names.reset(),
            NetworkPart::Policies => self.policies.record_failure(),
        }

        // Other programs can delete rules, so a part is applied again after its period. A node
        // without policy rules has none to lose.
        let is_unused = part == NetworkPart::Policies && !self.policies.has_rules();
        let schedule = &mut self.schedules[part as usize];
        let changed = schedule.end(result, now);
        if !is_unused && let Some(period) = part.resync_period() {
            schedule.plan(now + period);
        }

        // Only a change is logged, so the retries of a lasting problem do not fill the log.
        let part = part.name();
        match &schedule.problem {
            _ if !changed => {}
            Some(NetworkProblem { failed: true, message }) => {
                tracing::warn!(
                    part,
                    error = message,
                    "network update failed; will retry with back-off"
                );
            }
            Some(NetworkProblem { message, .. }) => {
                tracing::warn!(
                    part,
                    error = message,
                    "network update was applied, but the network is impaired"
                );
            }
            None => {
                tracing::info!(part, "network update was applied; the earlier problem is resolved")
            }
        }
        changed
    }

    /// Schedules the next check of the ports, and returns a warning about the unserved ones.
    fn retry_unserved(&mut self, ports: Vec<UnservedPort>, now: Millis) -> Option<String> {
        if ports != self.unserved {
            self.unserved_retries = 0;
        } else if self.check_ports_at.is_none() {
            self.unserved_retries = self.unserved_retries.saturating_add(1);
        }
        self.unserved = ports;
        let pause = match self.unserved.is_empty() {
            true => SERVICE_PORTS_EVERY,
            false => doubling(MAKE_WAIT_FIRST, self.unserved_retries, SERVICE_PORTS_EVERY),
        };
        let at = self.check_ports_at.map_or(now + pause, |at| at.min(now + pause));
        self.check_ports_at = Some(at);
        self.schedules[NetworkPart::Services as usize].plan(at);
        if self.unserved.is_empty() {
            return None;
        }
        let warnings: Vec<String> = self
            .unserved
            .iter()
            .map(|port| format!("{}: {}", port.service, port.message))
            .collect();
        Some(warnings.join("; "))
    }

    /// Builds the Events about the part's problem: one on the Service of each unserved port, or
    /// else one on the Node.
    pub(crate) fn events(
        &self,
        part: NetworkPart,
        cache: &ObjectCache,
        recorder: &mut EventRecorder,
        now: Millis,
    ) -> Vec<Value> {
        let Some(problem) = self.problem(part) else { return Vec::new() };
        if part != NetworkPart::Services || problem.failed {
            // The Events of a Node are in the namespace `default`, and the problem may name the
            // policy of another tenant.
            let message = if part == NetworkPart::Policies && !problem.failed {
                format!("the Node's condition {POLICY_UNAVAILABLE} says what is not enforced")
            } else {
                problem.message.clone()
            };
            let event = Event::warning(part.reason(), "", message);
            return recorder.node_event(&self.node, &event, now).into_iter().collect();
        }
        let event = |port: &UnservedPort| {
            let service = decode_text(cache.services.service(&port.service)?);
            let event = Event::warning(
                "PortUnavailable",
                "",
                format!("node {} {}", self.node, port.message),
            );
            recorder.service_event(&self.node, Service::new(&service), &event, now)
        };
        self.unserved.iter().filter_map(event).collect()
    }

    pub(crate) fn problem(&self, part: NetworkPart) -> Option<&NetworkProblem> {
        self.schedules[part as usize].problem.as_ref()
    }
}

/// Changes only the routes in `changed`. Returns false if all routes must be applied instead.
async fn change_routes(routes: &dyn Routes, changed: &RouteChanges) -> bool {
    routes.update(changed).await.unwrap_or_else(|error| {
        tracing::warn!(%error, "cannot change single routes; will apply all of them");
        false
    })
}

/// A machine with only IPv6 may be a node of an IPv4 cluster, but its address is of no use there.
fn host_ips(machine: &Machine) -> Vec<IpAddr> {
    let primary = machine.families.primary().parse_address(&machine.ip);
    primary.into_iter().chain(machine.secondary_ip).collect()
}

pub(super) fn service_ranges(cache: &ObjectCache) -> impl Iterator<Item = Cidr> {
    cache.list(ServiceCIDR::RESOURCE).map(ServiceCIDR::new).flat_map(ranges_of)
}

/// Returns the ConfigMap with stub domains and upstream DNS servers.
pub(crate) fn dns_config_key() -> ObjectKey {
    ObjectKey::new(ConfigMap::RESOURCE, "kube-system", "kube-dns")
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum NetworkPart {
    Routes,
    Services,
    Dns,
    Policies,
}

impl NetworkPart {
    pub(crate) const ALL: [Self; 4] = [Self::Routes, Self::Services, Self::Dns, Self::Policies];

    /// Returns the Node condition that is true while this part cannot be applied. Services have
    /// none.
    pub(crate) fn condition(self) -> Option<&'static str> {
        match self {
            Self::Services => None,
            Self::Routes => Some(NETWORK_UNAVAILABLE),
            Self::Dns => Some("DNSUnavailable"),
            Self::Policies => Some(POLICY_UNAVAILABLE),
        }
    }

    /// Returns the condition's message while this part is healthy.
    pub(crate) fn healthy_message(self) -> &'static str {
        match self {
            Self::Services => "Services are reachable",
            Self::Routes => "pods of other nodes are reachable",
            Self::Dns => "the DNS configuration is applied",
            Self::Policies => "no NetworkPolicy of this node waits to be applied",
        }
    }

    /// Returns the reason of Events about this part.
    pub(crate) fn reason(self) -> &'static str {
        match self {
            Self::Services => "ServicesImpaired",
            Self::Routes => "NetworkImpaired",
            Self::Dns => "DNSImpaired",
            Self::Policies => "NetworkPolicyImpaired",
        }
    }

    /// Returns the time after which the part is applied again without a change, because other
    /// programs may have modified it.
    pub(crate) fn resync_period(self) -> Option<Duration> {
        match self {
            Self::Routes => Some(ROUTES_EVERY),
            Self::Services => Some(SERVICE_PORTS_EVERY),
            Self::Dns => None,
            Self::Policies => Some(POLICIES_EVERY),
        }
    }

    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Services => "services",
            Self::Routes => "routes",
            Self::Dns => "dns",
            Self::Policies => "policies",
        }
    }
}

/// A problem with one part.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct NetworkProblem {
    /// True: the update failed. False: it was applied, but the part is impaired.
    pub(crate) failed: bool,
    pub(crate) message: String,
}

/// The update schedule of one part.
#[derive(Debug, Default)]
struct UpdateSchedule {
    /// The time of the next update.
    at: Option<Millis>,
    running: bool,
    /// When the last update began.
    began: Option<Millis>,
    /// Consecutive failures.
    failures: u32,
    problem: Option<NetworkProblem>,
}

impl UpdateSchedule {
    /// Schedules an update for `at`, unless an earlier one is scheduled.
    fn plan(&mut self, at: Millis) {
        self.at = Some(self.at.map_or(at, |planned| planned.min(at)));
    }

    /// Schedules the update for a change. A single one is applied almost at once, and a stream of
    /// them together.
    fn plan_change(&mut self, now: Millis) {
        let rested = self.began.map_or(now, |began| began + SERVICE_SETTLE);
        self.plan(rested.max(now + FIRST_CHANGE_SETTLE));
    }

    /// Returns the time of the next update, or `None` while an update is running.
    fn next_due(&self) -> Option<Millis> {
        if self.running { None } else { self.at }
    }

    /// Marks an update as running if one is due, and returns whether it did.
    fn begin(&mut self, now: Millis) -> bool {
        let due = self.next_due().is_some_and(|at| at <= now);
        if due {
            self.at = None;
            self.running = true;
            self.began = Some(now);
        }
        due
    }

    /// Records the result of an update. Returns whether the problem has changed.
    fn end(&mut self, result: Result<Option<String>, String>, now: Millis) -> bool {
        assert!(self.running, "only a running update has a result");
        self.running = false;
        let problem = match result {
            Ok(problem) => {
                self.failures = 0;
                problem.map(|message| NetworkProblem { failed: false, message })
            }
            Err(message) => {
                self.plan(now + doubling(MAKE_WAIT_FIRST, self.failures, MAKE_WAIT_MAX));
                self.failures = self.failures.saturating_add(1);
                Some(NetworkProblem { failed: true, message })
            }
        };
        let changed = problem != self.problem;
        self.problem = problem;
        changed
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_change_soon_after_an_update_waits_for_others() {
        let mut schedule = UpdateSchedule::default();
        for (change, update) in [(100, 103), (110, 153), (900, 903)] {
            schedule.plan_change(Millis(change));
            assert_eq!(schedule.next_due(), Some(Millis(update)));
            assert!(schedule.begin(Millis(update)) && !schedule.end(Ok(None), Millis(update)));
        }
    }

    #[test]
    fn updates_do_not_overlap_and_failures_back_off() {
        let mut schedule = UpdateSchedule::default();
        assert!(!schedule.begin(Millis(0)), "nothing is planned");
        schedule.plan(Millis(5));
        schedule.plan(Millis(9));
        assert!(!schedule.begin(Millis(4)) && schedule.begin(Millis(5)));
        schedule.plan(Millis(6));
        assert_eq!(
            (schedule.next_due(), schedule.begin(Millis(7))),
            (None, false),
            "an update is running"
        );
        assert!(!schedule.end(Ok(None), Millis(7)) && schedule.begin(Millis(7)));
        let mut now = Millis(10);
        let mut pauses = Vec::new();
        for _ in 0..8 {
            schedule.end(Err("no".into()), now);
            let at = schedule.next_due().expect("it is tried again");
            pauses.push(at.since(now));
            now = at;
            assert!(schedule.begin(now));
        }
        assert!(
            pauses.windows(2).all(|pair| pair[0] <= pair[1]) && pauses[0] < pauses[7],
            "{pauses:?}"
        );
        assert!(!schedule.end(Err("no".into()), now), "the same problem is no change");
        assert!(
            schedule.begin(now + MAKE_WAIT_MAX) && schedule.end(Ok(Some("slow".into())), now),
            "another problem is a change"
        );
        assert_eq!(
            (schedule.next_due(), schedule.problem),
            (None, Some(NetworkProblem { failed: false, message: "slow".into() }))
        );
    }
}
