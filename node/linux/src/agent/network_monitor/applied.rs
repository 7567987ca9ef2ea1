//! Notes what the agent applies to the routes, the Service proxy and DNS, whichever implementations
//! those have. The firewall's openings and the paths to try follow from that.
use crate::conntrack;
use crate::firewall::{Port, PublicPort};
use crate::network::paths::ApiAddresses;
use api::pod_range::Cidr;
use model::ip_family::IpFamily;
use node::dns::{ClusterDns, DnsError, DnsInputs};
use node::network::NetworkFuture;
use node::network::routes::{DesiredRoutes, ForwardFilter, RouteChanges, Routes, RoutesError};
use node::service_objects::{API_SERVICE, ServiceMap};
use node::service_proxy::table::{PortTable, Protocol, ServicePort};
use node::service_proxy::{ProxyFuture, ServiceProxy, ServiceProxyError, UnservedPort};
use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use tokio::sync::watch;

/// The network as the agent has applied it. A part is `None` until its first update has ended.
#[derive(Default)]
pub(super) struct Applied {
    pub(super) routes: BTreeMap<IpFamily, AppliedRoutes>,
    pub(super) services: Option<AppliedServices>,
    pub(super) dns: Option<AppliedDns>,
    /// Grows with each change of the ports and machines that the firewall must know.
    pub(super) version: u64,
}

pub(super) struct AppliedRoutes {
    pub(super) own: Cidr,
    /// This machine's address.
    pub(super) address: Option<IpAddr>,
    /// The pod CIDR and the machine of each other node, by its name.
    pub(super) others: BTreeMap<String, (Cidr, IpAddr)>,
    pub(super) filter: ForwardFilter,
    /// Whether an update has succeeded with this range. It fails if another network has the range.
    pub(super) is_written: bool,
}

impl AppliedRoutes {
    /// The pod CIDR and the machine of each node elsewhere. A node that shares this machine opens
    /// the firewall for its pods itself.
    pub(super) fn remote(&self) -> impl Iterator<Item = (Cidr, IpAddr)> {
        self.others.values().copied().filter(|(_, machine)| Some(*machine) != self.address)
    }
}

#[derive(Default)]
pub(super) struct AppliedServices {
    /// Only the Services that have a port on this machine.
    pub(super) ports: BTreeMap<String, MachinePorts>,
    pub(super) api: Option<ApiAddresses>,
    /// Why no update has succeeded yet.
    pub(super) error: Option<String>,
    /// The machine's addresses. A move applies all Services again, and so renews them.
    addresses: BTreeSet<IpAddr>,
}

/// The ports that one Service has on this machine.
#[derive(Clone, Default, PartialEq, Eq)]
pub(super) struct MachinePorts {
    pub(super) public: Vec<PublicPort>,
    /// The endpoints on the host's network, such as a member of this machine.
    pub(super) endpoints: BTreeSet<Port>,
}

pub(super) enum AppliedDns {
    /// The node's server answers for this domain.
    Serving(String),
    /// Pods use another server, or the node's has not started.
    Absent,
}

/// An implementation of an interface, whose calls are noted.
pub(super) struct Noted<T: ?Sized> {
    pub(super) inner: Arc<T>,
    pub(super) applied: watch::Sender<Applied>,
}

/// The routes of one family, whose calls are noted.
pub(super) struct NotedRoutes {
    pub(super) family: IpFamily,
    pub(super) noted: Noted<dyn Routes>,
}

impl Routes for NotedRoutes {
    fn apply<'a>(
        &'a self,
        desired: &'a DesiredRoutes,
    ) -> NetworkFuture<'a, Result<Option<String>, RoutesError>> {
        Box::pin(async move {
            let result = self.noted.inner.apply(desired).await;
            let Some(own) = desired.own else { return result };
            self.noted.applied.send_modify(|applied| {
                let others = desired.others.iter();
                let others = others.map(|route| (route.node.clone(), (route.range, route.address)));
                let before = applied.routes.get(&self.family);
                let was_written = before.is_some_and(|old| old.is_written && old.own == own);
                let is_written = result.is_ok() || was_written;
                let filter = desired.filter.clone();
                let address = desired.address;
                let routes =
                    AppliedRoutes { own, address, others: others.collect(), filter, is_written };
                applied.routes.insert(self.family, routes);
                applied.version += 1;
            });
            result
        })
    }

    fn update<'a>(
        &'a self,
        changed: &'a RouteChanges,
    ) -> NetworkFuture<'a, Result<bool, RoutesError>> {
        self.noted.applied.send_modify(|applied| {
            let Some(routes) = applied.routes.get_mut(&self.family) else { return };
            for (node, route) in changed {
                match route {
                    Some(route) => routes.others.insert(node.clone(), (route.range, route.address)),
                    None => routes.others.remove(node),
                };
            }
            applied.version += 1;
        });
        self.noted.inner.update(changed)
    }

    fn remove(&self) -> NetworkFuture<'_, Result<(), RoutesError>> {
        self.noted.inner.remove()
    }
}

impl Noted<dyn ServiceProxy> {
    /// Notes the ports of some Services. Returns whether the firewall's part of them has changed.
    fn note<'a>(
        &self,
        services: &mut AppliedServices,
        changed: impl Iterator<Item = (&'a str, &'a [ServicePort])>,
    ) -> bool {
        // Another program, or a listener of the agent, may lack the rule for a cluster IP.
        let is_in_kernel = matches!(self.inner.name(), "nftables" | "iptables");
        let is_translated = !self.inner.hides_clients();
        let mut is_changed = false;
        for (service, ports) in changed {
            if service == API_SERVICE && is_in_kernel {
                services.api = api_addresses(ports);
            }
            let found = machine_ports(ports, &services.addresses, is_translated);
            let before = services.ports.remove(service).unwrap_or_default();
            is_changed |= before != found;
            if found != MachinePorts::default() {
                services.ports.insert(service.to_owned(), found);
            }
        }
        is_changed
    }

    fn note_whole(&self, table: &[ServicePort], error: Option<&ServiceProxyError>) {
        self.applied.send_modify(|applied| {
            if let Some(error) = error {
                // The last table stays in use.
                let failed =
                    || AppliedServices { error: Some(error.to_string()), ..Default::default() };
                applied.services.get_or_insert_with(failed);
                return;
            }
            let addresses = conntrack::local_addresses().unwrap_or_else(|error| {
                tracing::warn!(%error, "the firewall may close the endpoints on this machine");
                BTreeSet::new()
            });
            let services =
                applied.services.insert(AppliedServices { addresses, ..Default::default() });
            let each = table.chunk_by(|first, second| first.service == second.service);
            self.note(services, each.map(|ports| (&*ports[0].service, ports)));
            applied.version += 1;
        });
    }
}

impl ServiceProxy for Noted<dyn ServiceProxy> {
    fn apply<'a>(&'a self, table: &'a [ServicePort]) -> ProxyFuture<'a, Vec<UnservedPort>> {
        Box::pin(async move {
            let result = self.inner.apply(table).await;
            self.note_whole(table, result.as_ref().err());
            result
        })
    }

    fn update<'a>(&'a self, changed: &'a PortTable) -> ProxyFuture<'a, Vec<UnservedPort>> {
        Box::pin(async move {
            let unserved = self.inner.update(changed).await?;
            self.applied.send_if_modified(|applied| {
                let Some(services) = &mut applied.services else { return false };
                let each = changed.iter().map(|(service, ports)| (&**service, &**ports));
                let is_changed = self.note(services, each);
                applied.version += u64::from(is_changed);
                is_changed
            });
            Ok(unserved)
        })
    }

    fn restore(&self) -> ProxyFuture<'_> {
        self.inner.restore()
    }

    fn remove(&self) -> ProxyFuture<'_> {
        self.inner.remove()
    }

    fn set_pod_ranges(&self, ranges: &[Cidr]) {
        self.inner.set_pod_ranges(ranges);
    }

    fn shares_machine_with(&self, node: &str) -> bool {
        self.inner.shares_machine_with(node)
    }

    fn hides_clients(&self) -> bool {
        self.inner.hides_clients()
    }

    fn name(&self) -> &'static str {
        self.inner.name()
    }
}

impl ClusterDns for Noted<dyn ClusterDns> {
    fn apply<'a>(
        &'a self,
        inputs: &'a DnsInputs,
    ) -> NetworkFuture<'a, Result<Option<String>, DnsError>> {
        Box::pin(async move {
            let result = self.inner.apply(inputs).await;
            if inputs.range.is_some() {
                // After an error, an earlier server may still run. The checks find that out.
                let serving = AppliedDns::Serving(inputs.domain.clone());
                self.applied.send_modify(|applied| applied.dns = Some(serving));
            }
            result
        })
    }

    fn update<'a>(
        &'a self,
        changed: &'a ServiceMap,
    ) -> NetworkFuture<'a, Result<Option<String>, DnsError>> {
        self.inner.update(changed)
    }

    fn remove(&self) -> NetworkFuture<'_, Result<(), DnsError>> {
        self.applied.send_modify(|applied| applied.dns = Some(AppliedDns::Absent));
        self.inner.remove()
    }
}

/// The Service's first port has its cluster IP. Any others stand for members on loopback.
fn api_addresses(ports: &[ServicePort]) -> Option<ApiAddresses> {
    let port = ports.iter().find(|port| port.port_name != "member")?;
    let members = port.endpoints.iter().map(|member| SocketAddr::new(member.ip, member.port));
    let service = SocketAddr::new(*port.cluster_addresses.first()?, port.port);
    Some(ApiAddresses { service, members: members.collect() })
}

fn machine_ports(
    ports: &[ServicePort],
    addresses: &BTreeSet<IpAddr>,
    is_translated: bool,
) -> MachinePorts {
    let mut found = MachinePorts::default();
    for port in ports {
        let public = |protocol, number, is_translated| PublicPort {
            service: port.service.clone(),
            family: port.family,
            protocol,
            number,
            is_translated,
        };
        // The clients of a load balancer on this machine do not need its node port too.
        let mut outer = port.balancer_addresses.iter().chain(&port.external_addresses);
        let is_balanced = outer.any(|ip| addresses.contains(ip));
        let number = if is_balanced { Some(port.port) } else { port.node_port };
        found.public.extend(number.map(|number| public(port.protocol, number, is_translated)));
        if let Some(check) = port.health_check.filter(|_| !is_balanced) {
            found.public.push(public(Protocol::Tcp, check.port, false));
        }

        let on_machine = port
            .endpoints
            .iter()
            .filter(|endpoint| addresses.contains(&endpoint.ip) && !endpoint.ip.is_loopback());
        let bound = on_machine.map(|endpoint| SocketAddr::new(endpoint.ip, endpoint.port));
        found.endpoints.extend(bound.map(|address| Port::bound(port.protocol, address)));
    }
    found
}
