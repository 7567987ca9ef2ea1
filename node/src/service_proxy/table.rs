//! Builds the table of Service ports from Services and EndpointSlices. Pure; invalid input is
//! skipped.
use crate::dns::config::{self, is_cluster_dns};
use crate::limits::SERVICE_AFFINITY_SECONDS;
use crate::network::SERVICE_NAME_LABEL;
use crate::network::address::Cidr;
use api::typed::core_v1::{self, LoadBalancerIngress, PortStatus, Service};
use api::typed::discovery_v1::{EndpointConditions, EndpointSlice};
use api::typed::meta_v1::ObjectMeta;
use api::typed::{self, AddressType, List, ServiceType};
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Protocol {
    Tcp,
    Udp,
    Sctp,
}

impl Protocol {
    fn parse(name: &str) -> Option<Self> {
        match name {
            "" | "TCP" => Some(Self::Tcp),
            "UDP" => Some(Self::Udp),
            "SCTP" => Some(Self::Sctp),
            _ => None,
        }
    }

    #[must_use]
    pub fn text(self) -> &'static str {
        match self {
            Self::Tcp => "tcp",
            Self::Udp => "udp",
            Self::Sctp => "sctp",
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Endpoint {
    pub ip: Ipv4Addr,
    pub port: u16,
}

/// A traffic policy: which endpoints may receive a connection.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum TrafficPolicy {
    #[default]
    Cluster,
    /// Only those on this node.
    Local,
}

/// An entry of `loadBalancerSourceRanges`: network and prefix length.
pub type SourceRange = (Ipv4Addr, u8);

/// One port of one service.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ServicePort {
    /// Namespace and name.
    pub service: String,
    pub port_name: String,
    pub protocol: Protocol,
    pub port: u16,
    pub cluster_addresses: BTreeSet<Ipv4Addr>,
    pub external_addresses: BTreeSet<Ipv4Addr>,
    pub balancer_addresses: BTreeSet<Ipv4Addr>,
    pub node_port: Option<u16>,
    /// The sources that may use the load balancer addresses; `None` allows all.
    pub sources: Option<BTreeSet<SourceRange>>,
    /// The session affinity timeout in seconds.
    pub affinity: Option<u64>,
    /// `internalTrafficPolicy`.
    pub internal_policy: TrafficPolicy,
    /// `externalTrafficPolicy`.
    pub external_policy: TrafficPolicy,
    /// Endpoints on all nodes.
    pub endpoints: Vec<Endpoint>,
    /// Endpoints on this node.
    pub local_endpoints: Vec<Endpoint>,
    pub health_check: Option<HealthCheck>,
}

impl ServicePort {
    /// Whether `loadBalancerSourceRanges` admits the client.
    #[must_use]
    pub fn admits(&self, client: Ipv4Addr) -> bool {
        self.sources.as_ref().is_none_or(|ranges| {
            ranges.iter().any(|(base, length)| Cidr::around(*base, *length).holds(client))
        })
    }

    /// The endpoints that a traffic policy allows.
    #[must_use]
    pub fn endpoints_for(&self, policy: TrafficPolicy) -> &[Endpoint] {
        if policy == TrafficPolicy::Local { &self.local_endpoints } else { &self.endpoints }
    }
}

/// The `healthCheckNodePort`, at which an external load balancer asks whether this node has
/// endpoints.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct HealthCheck {
    pub port: u16,
    /// The number of ready endpoints on this node. Terminating endpoints do not count.
    pub ready: usize,
}

/// The node for which a table is built.
#[derive(Clone, Copy, Debug, Default)]
pub struct Host<'a> {
    pub node: &'a str,
    /// The machine's address.
    pub address: Option<Ipv4Addr>,
    /// The other nodes on the same machine.
    pub neighbours: &'a [&'a str],
    /// The address of the node's DNS server while that server is off. Pods still send their queries
    /// there, so it becomes an address of the Service `kube-dns`.
    pub dns_address: Option<Ipv4Addr>,
}

impl<'a> From<&'a str> for Host<'a> {
    fn from(node: &'a str) -> Self {
        Self { node, ..Self::default() }
    }
}

impl Host<'_> {
    /// Of the nodes that share a machine, only the first by name opens ports on the machine's
    /// addresses.
    fn opens_ports(&self) -> bool {
        self.neighbours.iter().all(|other| self.node < *other)
    }
}

/// Only the endpoints with the highest available preference get connections (KEP-1669).
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum EndpointPreference {
    /// Terminating, but still serving.
    Draining,
    Ready,
}

/// All Service ports, ordered by namespace and name.
#[must_use]
pub fn service_ports<'a>(
    services: &[Value],
    slices: &[Value],
    host: impl Into<Host<'a>>,
) -> Vec<ServicePort> {
    let host = host.into();
    let mut slices_of: BTreeMap<(&str, &str), Vec<EndpointSlice<'_>>> = BTreeMap::new();
    for slice in slices.iter().map(EndpointSlice::new) {
        let metadata = slice.metadata();
        let is_ipv4 = matches!(slice.address_type(), AddressType::IPv4 | AddressType::Unset);
        if is_ipv4 && !is_headless(metadata) {
            let owner = metadata.labels().get(SERVICE_NAME_LABEL).unwrap_or_default();
            slices_of.entry((metadata.namespace(), owner)).or_default().push(slice);
        }
    }

    let services: BTreeMap<_, _> = services
        .iter()
        .map(Service::new)
        .filter(|service| is_proxied(*service))
        .map(|service| ((service.metadata().namespace(), service.metadata().name()), service))
        .collect();
    let mut table = Vec::new();
    for (key, service) in services {
        let slices = slices_of.get(&key).map_or(&[][..], Vec::as_slice);
        let ports = service.spec().ports().iter();
        table.extend(ports.filter_map(|port| parse_port(service, port, slices, &host)));
    }
    table
}

/// kube-proxy ignores both Services and EndpointSlices with this label.
fn is_headless(metadata: ObjectMeta<'_>) -> bool {
    metadata.labels().get("service.kubernetes.io/headless").is_some()
}

/// Excludes headless and ExternalName Services, and those of another proxy.
fn is_proxied(service: Service<'_>) -> bool {
    service.spec().r#type() != ServiceType::ExternalName
        && !is_headless(service.metadata())
        && !cluster_addresses(service).is_empty()
        && service.metadata().labels().get("service.kubernetes.io/service-proxy-name").is_none()
}

fn parse_port(
    service: Service<'_>,
    port: core_v1::ServicePort<'_>,
    slices: &[EndpointSlice<'_>],
    host: &Host<'_>,
) -> Option<ServicePort> {
    let protocol = Protocol::parse(port.protocol())?;
    let port_name = port.name();
    let (node_port, port) = (port_number(port.node_port()), port_number(port.port())?);
    let internal_policy = policy(service.spec().internal_traffic_policy());
    // External clients cannot tell the nodes of one machine apart.
    let is_local = |node: &str| {
        node == host.node
            || (internal_policy == TrafficPolicy::Cluster && host.neighbours.contains(&node))
    };
    let found = usable_endpoints(slices, port_name, protocol, is_local);
    let ready =
        found.values().filter(|endpoint| **endpoint == (EndpointPreference::Ready, true)).count();
    let mut external_addresses = addresses(service.spec().external_ips());
    external_addresses
        .extend(host.dns_address.filter(|_| port == config::PORT && is_cluster_dns(service)));
    let kind = service.spec().r#type();
    let balanced = kind == ServiceType::LoadBalancer;
    Some(ServicePort {
        service: format!("{}/{}", service.metadata().namespace(), service.metadata().name()),
        port_name: port_name.to_owned(),
        protocol,
        port,
        cluster_addresses: cluster_addresses(service),
        external_addresses,
        balancer_addresses: if balanced {
            balancer_addresses(service, protocol, port, host)
        } else {
            BTreeSet::new()
        },
        node_port: node_port
            .filter(|_| (balanced || kind == ServiceType::NodePort) && host.opens_ports()),
        sources: if balanced { sources(service) } else { None },
        affinity: affinity(service),
        internal_policy,
        external_policy: policy(service.spec().external_traffic_policy()),
        endpoints: preferred_endpoints(&found, false),
        local_endpoints: preferred_endpoints(&found, true),
        health_check: port_number(service.spec().health_check_node_port())
            .filter(|_| host.opens_ports())
            .map(|port| HealthCheck { port, ready }),
    })
}

/// The usable endpoints of a port, each with its preference and whether it is on this node.
fn usable_endpoints(
    slices: &[EndpointSlice<'_>],
    port_name: &str,
    protocol: Protocol,
    is_local: impl Fn(&str) -> bool,
) -> BTreeMap<Endpoint, (EndpointPreference, bool)> {
    let mut found = BTreeMap::new();
    for slice in slices {
        let mut matching = slice.ports().iter().filter(|port| {
            port.name() == port_name && Protocol::parse(port.protocol()) == Some(protocol)
        });
        let Some(port) = matching.find_map(|port| port_number(port.port())) else { continue };
        for endpoint in slice.endpoints() {
            // All addresses of an endpoint lead to the same pod.
            let ip = endpoint.addresses().first().and_then(|ip| ip.parse().ok());
            let (Some(ip), Some(preference)) = (ip, preference(endpoint.conditions())) else {
                continue;
            };
            let local = !endpoint.node_name().is_empty() && is_local(endpoint.node_name());
            let known = found.entry(Endpoint { ip, port }).or_insert((preference, local));
            *known = (known.0.max(preference), known.1 || local);
        }
    }
    found
}

fn preference(conditions: EndpointConditions<'_>) -> Option<EndpointPreference> {
    // `ready` defaults to true, `terminating` to false.
    let ready = conditions.ready().unwrap_or(true);
    let serving = conditions.serving().unwrap_or(ready);
    let terminating = conditions.terminating().unwrap_or(false);
    if ready {
        Some(EndpointPreference::Ready)
    } else if serving && terminating {
        Some(EndpointPreference::Draining)
    } else {
        None
    }
}

fn preferred_endpoints(
    found: &BTreeMap<Endpoint, (EndpointPreference, bool)>,
    only_local: bool,
) -> Vec<Endpoint> {
    let allowed = |local: bool| local || !only_local;
    let most = found
        .values()
        .filter(|(_, local)| allowed(*local))
        .map(|(preference, _)| *preference)
        .max();
    let chosen = found
        .iter()
        .filter(|(_, (preference, local))| allowed(*local) && Some(*preference) == most);
    chosen.map(|(endpoint, _)| *endpoint).collect()
}

fn cluster_addresses(service: Service<'_>) -> BTreeSet<Ipv4Addr> {
    let mut all = addresses(service.spec().cluster_ips());
    all.extend(service.spec().cluster_ip().parse::<Ipv4Addr>());
    all
}

fn balancer_addresses(
    service: Service<'_>,
    protocol: Protocol,
    port: u16,
    host: &Host<'_>,
) -> BTreeSet<Ipv4Addr> {
    // A port that a user has just added to the spec is not claimed until the status lists it.
    let claimed = |status: PortStatus<'_>| {
        let same = port_number(status.port()) == Some(port)
            && Protocol::parse(status.protocol()) == Some(protocol);
        same && PortStatus::FIELD.error().json(status.json()).is_null()
    };
    let served = |entry: LoadBalancerIngress<'_>| {
        let ip = entry.ip().parse().ok()?;
        let own =
            Some(ip) == host.address && host.opens_ports() && entry.ports().iter().any(claimed);
        // With `ipMode: Proxy`, only the machine that has the address handles its traffic.
        (own || entry.ip_mode() != "Proxy").then_some(ip)
    };
    service.status().load_balancer().ingress().iter().filter_map(served).collect()
}

fn sources(service: Service<'_>) -> Option<BTreeSet<SourceRange>> {
    let ranges = service.spec().load_balancer_source_ranges();
    let parsed: BTreeSet<SourceRange> = ranges.iter().filter_map(source).collect();
    // A list without a valid entry allows no source.
    if ranges.is_empty() || parsed.iter().any(|(_, length)| *length == 0) {
        None
    } else {
        Some(parsed)
    }
}

fn source(text: &str) -> Option<SourceRange> {
    let range: ipnet::Ipv4Net = text.trim().parse().ok()?;
    Some((range.network(), range.prefix_len()))
}

fn affinity(service: Service<'_>) -> Option<u64> {
    let seconds = service.spec().session_affinity_config().client_ip().timeout_seconds();
    let seconds = seconds.and_then(|seconds| u64::try_from(seconds).ok());
    let asked = service.spec().session_affinity() == "ClientIP";
    // Clamp to the API's maximum of one day, so that an invalid value cannot fail the whole
    // ruleset.
    asked.then(|| seconds.unwrap_or(SERVICE_AFFINITY_SECONDS).clamp(1, 86_400))
}

fn policy(policy: typed::TrafficPolicy) -> TrafficPolicy {
    if policy == typed::TrafficPolicy::Local {
        TrafficPolicy::Local
    } else {
        TrafficPolicy::Cluster
    }
}

fn addresses<'a>(addresses: List<'a, &'a str>) -> BTreeSet<Ipv4Addr> {
    addresses.iter().filter_map(|ip| ip.parse().ok()).collect()
}

fn port_number(number: Option<i64>) -> Option<u16> {
    u16::try_from(number?).ok().filter(|port| *port != 0)
}

#[cfg(test)]
mod tests;
