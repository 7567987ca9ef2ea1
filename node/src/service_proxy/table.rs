//! Builds the table of Service ports from Services and EndpointSlices. Pure; invalid input is
//! skipped.
use crate::dns::config::{self, is_cluster_dns};
use crate::limits::SERVICE_AFFINITY_SECONDS;
use crate::network::address::Cidr;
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
    let mut slices_of: BTreeMap<(&str, &str), Vec<&Value>> = BTreeMap::new();
    let ours =
        |slice: &&Value| matches!(text(slice, "/addressType"), "IPv4" | "") && !is_headless(slice);
    for slice in slices.iter().filter(ours) {
        let owner = text(slice, "/metadata/labels/kubernetes.io~1service-name");
        slices_of.entry((text(slice, "/metadata/namespace"), owner)).or_default().push(slice);
    }
    let named = |service| {
        ((text(service, "/metadata/namespace"), text(service, "/metadata/name")), service)
    };
    let services: BTreeMap<_, _> =
        services.iter().filter(|service| is_proxied(service)).map(named).collect();
    let mut servers = Vec::new();
    for (key, service) in services {
        let slices = slices_of.get(&key).map_or(&[][..], Vec::as_slice);
        servers.extend(
            list(service, "/spec/ports")
                .iter()
                .filter_map(|port| parse_port(service, port, slices, &host)),
        );
    }
    servers
}

/// kube-proxy ignores both Services and EndpointSlices with this label.
fn is_headless(object: &Value) -> bool {
    object.pointer("/metadata/labels/service.kubernetes.io~1headless").is_some()
}

/// Excludes headless and ExternalName Services, and those of another proxy.
fn is_proxied(service: &Value) -> bool {
    text(service, "/spec/type") != "ExternalName"
        && !is_headless(service)
        && !cluster_addresses(service).is_empty()
        && service.pointer("/metadata/labels/service.kubernetes.io~1service-proxy-name").is_none()
}

fn parse_port(
    service: &Value,
    port: &Value,
    slices: &[&Value],
    host: &Host<'_>,
) -> Option<ServicePort> {
    let protocol = Protocol::parse(text(port, "/protocol"))?;
    let port_name = text(port, "/name");
    let (node_port, port) = (number(port, "/nodePort"), number(port, "/port")?);
    let internal_policy = policy(service, "/spec/internalTrafficPolicy");
    // External clients cannot tell the nodes of one machine apart.
    let is_local = |node: &str| {
        node == host.node
            || (internal_policy == TrafficPolicy::Cluster && host.neighbours.contains(&node))
    };
    let found = usable_endpoints(slices, port_name, protocol, is_local);
    let ready =
        found.values().filter(|endpoint| **endpoint == (EndpointPreference::Ready, true)).count();
    let mut external_addresses = addresses(list(service, "/spec/externalIPs"));
    external_addresses
        .extend(host.dns_address.filter(|_| port == config::PORT && is_cluster_dns(service)));
    let kind = text(service, "/spec/type");
    let balanced = kind == "LoadBalancer";
    Some(ServicePort {
        service: format!(
            "{}/{}",
            text(service, "/metadata/namespace"),
            text(service, "/metadata/name")
        ),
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
        node_port: node_port.filter(|_| (balanced || kind == "NodePort") && host.opens_ports()),
        sources: if balanced { sources(service) } else { None },
        affinity: affinity(service),
        internal_policy,
        external_policy: policy(service, "/spec/externalTrafficPolicy"),
        endpoints: preferred_endpoints(&found, false),
        local_endpoints: preferred_endpoints(&found, true),
        health_check: number(service, "/spec/healthCheckNodePort")
            .filter(|_| host.opens_ports())
            .map(|port| HealthCheck { port, ready }),
    })
}

/// The usable endpoints of a port, each with its preference and whether it is on this node.
fn usable_endpoints(
    slices: &[&Value],
    port_name: &str,
    protocol: Protocol,
    is_local: impl Fn(&str) -> bool,
) -> BTreeMap<Endpoint, (EndpointPreference, bool)> {
    let mut found = BTreeMap::new();
    for slice in slices {
        let same = |port: &&Value| {
            text(port, "/name") == port_name
                && Protocol::parse(text(port, "/protocol")) == Some(protocol)
        };
        let numbers =
            list(slice, "/ports").iter().filter(same).filter_map(|port| number(port, "/port"));
        let Some(port) = numbers.into_iter().next() else { continue };
        for endpoint in list(slice, "/endpoints") {
            // All addresses of an endpoint lead to the same pod.
            let first = list(endpoint, "/addresses").first().and_then(Value::as_str);
            let (Some(ip), Some(preference)) =
                (first.and_then(|ip| ip.parse().ok()), preference(endpoint))
            else {
                continue;
            };
            let local = endpoint["nodeName"].as_str().is_some_and(&is_local);
            let known = found.entry(Endpoint { ip, port }).or_insert((preference, local));
            *known = (known.0.max(preference), known.1 || local);
        }
    }
    found
}

fn preference(endpoint: &Value) -> Option<EndpointPreference> {
    let condition = |name: &str| {
        endpoint.pointer("/conditions").and_then(|all| all.get(name)).and_then(Value::as_bool)
    };
    // `ready` defaults to true, `terminating` to false.
    let ready = condition("ready").unwrap_or(true);
    let serving = condition("serving").unwrap_or(ready);
    let terminating = condition("terminating").unwrap_or(false);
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

fn cluster_addresses(service: &Value) -> BTreeSet<Ipv4Addr> {
    let mut all = addresses(list(service, "/spec/clusterIPs"));
    all.extend(text(service, "/spec/clusterIP").parse::<Ipv4Addr>());
    all
}

fn balancer_addresses(
    service: &Value,
    protocol: Protocol,
    port: u16,
    host: &Host<'_>,
) -> BTreeSet<Ipv4Addr> {
    // A port that a user has just added to the spec is not claimed until the status lists it.
    let claimed = |status: &Value| {
        let same = number(status, "/port") == Some(port)
            && Protocol::parse(text(status, "/protocol")) == Some(protocol);
        same && status["error"].is_null()
    };
    let served = |entry: &Value| {
        let ip = text(entry, "/ip").parse().ok()?;
        let own = Some(ip) == host.address
            && host.opens_ports()
            && list(entry, "/ports").iter().any(claimed);
        // With `ipMode: Proxy`, only the machine that has the address handles its traffic.
        (own || text(entry, "/ipMode") != "Proxy").then_some(ip)
    };
    list(service, "/status/loadBalancer/ingress").iter().filter_map(served).collect()
}

fn sources(service: &Value) -> Option<BTreeSet<SourceRange>> {
    let ranges = list(service, "/spec/loadBalancerSourceRanges");
    let parsed: BTreeSet<SourceRange> =
        ranges.iter().filter_map(Value::as_str).filter_map(source).collect();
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

fn affinity(service: &Value) -> Option<u64> {
    let seconds = service
        .pointer("/spec/sessionAffinityConfig/clientIP/timeoutSeconds")
        .and_then(Value::as_u64);
    let asked = text(service, "/spec/sessionAffinity") == "ClientIP";
    // Clamp to the API's maximum of one day, so that an invalid value cannot fail the whole
    // ruleset.
    asked.then(|| seconds.unwrap_or(SERVICE_AFFINITY_SECONDS).clamp(1, 86_400))
}

fn policy(service: &Value, pointer: &str) -> TrafficPolicy {
    if text(service, pointer) == "Local" { TrafficPolicy::Local } else { TrafficPolicy::Cluster }
}

fn addresses(values: &[Value]) -> BTreeSet<Ipv4Addr> {
    values.iter().filter_map(Value::as_str).filter_map(|ip| ip.parse().ok()).collect()
}

fn number(value: &Value, pointer: &str) -> Option<u16> {
    value
        .pointer(pointer)
        .and_then(Value::as_u64)
        .and_then(|port| u16::try_from(port).ok())
        .filter(|port| *port != 0)
}

fn text<'a>(value: &'a Value, pointer: &str) -> &'a str {
    value.pointer(pointer).and_then(Value::as_str).unwrap_or("")
}

fn list<'a>(value: &'a Value, pointer: &str) -> &'a [Value] {
    value.pointer(pointer).and_then(Value::as_array).map_or(&[], Vec::as_slice)
}

#[cfg(test)]
mod tests;
