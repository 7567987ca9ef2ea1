//! The names of one Service: its own, one for each endpoint, and one for each port. Its size is the
//! sum of its ports and endpoints, not their product. Pure.
use super::record::{RecordData, is_valid_name};
use api::typed::ServiceType;
use api::typed::core_v1::Service;
use api::typed::discovery_v1::EndpointSlice;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

/// What the labels before a Service's name select.
#[derive(Clone, Copy, Debug)]
pub(super) enum Selection<'a> {
    All,
    /// The endpoints with this host name.
    Host(&'a str),
    /// `_name._protocol`, without the underscores. An empty label matches all.
    Port {
        name: &'a str,
        protocol: &'a str,
    },
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum ServiceNames {
    /// The target of an ExternalName Service; `None` if it is an IP address, or too long.
    External(Option<String>),
    Headless(Vec<Group>),
    Proxied {
        addresses: Vec<IpAddr>,
        ports: Vec<Port>,
        groups: Vec<Group>,
    },
}

/// The ready endpoints of all slices with the same ports.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Group {
    ports: Vec<Port>,
    /// The endpoints, sorted so that a binary search finds a label.
    hosts: Vec<Host>,
}

/// The label and the address of an endpoint.
type Host = (String, IpAddr);

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(super) struct Port {
    name: String,
    /// The protocol, in lower case.
    protocol: String,
    number: u16,
}

impl ServiceNames {
    pub(super) fn new(service: Service<'_>, slices: &[EndpointSlice<'_>]) -> Self {
        let spec = service.spec();
        if spec.r#type() == ServiceType::ExternalName {
            let target = spec.external_name().trim_end_matches('.').to_ascii_lowercase();
            let is_name = is_valid_name(&target) && spec.external_name().parse::<IpAddr>().is_err();
            return Self::External(is_name.then_some(target));
        }
        if spec.cluster_ip() == "None" {
            return Self::Headless(groups(slices));
        }

        let addresses = spec.cluster_ips().iter().chain([spec.cluster_ip()]);
        // An unset `clusterIP` is empty. The API server has validated the others.
        let addresses: BTreeSet<IpAddr> = addresses.filter_map(|ip| ip.parse().ok()).collect();
        let ports = spec.ports().iter();
        let ports = ports.filter_map(|port| Port::new(port.name(), port.protocol(), port.port()));
        Self::Proxied {
            addresses: addresses.into_iter().collect(),
            ports: ports.collect(),
            groups: groups(slices),
        }
    }

    pub(super) fn cluster_ips(&self) -> &[IpAddr] {
        if let Self::Proxied { addresses, .. } = self { addresses } else { &[] }
    }

    pub(super) fn hosts(&self) -> impl Iterator<Item = &Host> {
        self.groups().iter().flat_map(|group| &group.hosts)
    }

    /// Returns the addresses or the alias, or `None` if the name does not exist.
    pub(super) fn records(&self, selection: Selection<'_>) -> Option<Vec<RecordData>> {
        let addresses: BTreeSet<IpAddr> = match (self, selection) {
            (Self::External(target), Selection::All) => {
                return Some(vec![RecordData::Alias(target.clone()?)]);
            }
            (Self::Proxied { addresses, .. }, Selection::All) => {
                addresses.iter().copied().collect()
            }
            (Self::Proxied { addresses, ports, .. }, Selection::Port { .. }) => {
                selection.ports(ports).next()?;
                addresses.iter().copied().collect()
            }
            _ => {
                let hosts = self.groups().iter().flat_map(|group| selection.hosts(group));
                hosts.map(|(_, address)| *address).collect()
            }
        };
        (!addresses.is_empty()).then(|| addresses.into_iter().map(RecordData::Address).collect())
    }

    /// Returns at most `limit` SRV records for the selection. `name` is the Service's own name, and
    /// `rotation` chooses the first endpoint.
    pub(super) fn service_records(
        &self,
        selection: Selection<'_>,
        name: &str,
        rotation: usize,
        limit: usize,
    ) -> Vec<RecordData> {
        if let (Self::Proxied { addresses, ports, .. }, Selection::All | Selection::Port { .. }) =
            (self, selection)
        {
            let pairs = selection.ports(ports).count() * addresses.len();
            let targets = selection.ports(ports).map(|port| (None, port.number));
            return weighted(targets, pairs, name, limit);
        }

        let selected: Vec<(&[Host], Vec<&Port>)> = self
            .groups()
            .iter()
            .map(|group| (selection.hosts(group), selection.ports(&group.ports).collect()))
            .collect();
        let pairs = selected.iter().map(|(hosts, ports)| hosts.len() * ports.len().max(1)).sum();
        let targets = selected.iter().flat_map(|(hosts, ports)| {
            let (last, first) = hosts.split_at(rotation.checked_rem(hosts.len()).unwrap_or(0));
            first.iter().chain(last).flat_map(move |(label, _)| {
                ports.iter().map(move |port| (Some(label.as_str()), port.number))
            })
        });
        // Endpoints may share a host name. The bound keeps their duplicates from costing time.
        weighted(targets.take(limit.saturating_mul(DUPLICATES_MAX)), pairs, name, limit)
    }

    fn groups(&self) -> &[Group] {
        match self {
            Self::External(_) => &[],
            Self::Headless(groups) | Self::Proxied { groups, .. } => groups,
        }
    }
}

/// How often an SRV record is normally repeated: for three protocols and two IP families.
const DUPLICATES_MAX: usize = 6;

/// Returns the distinct SRV records for `targets`, each an endpoint's label and a port. As in
/// CoreDNS, all `pairs` of an address and a port share a weight of 100.
fn weighted<'a>(
    targets: impl Iterator<Item = (Option<&'a str>, u16)>,
    pairs: usize,
    service: &str,
    limit: usize,
) -> Vec<RecordData> {
    let weight = u16::try_from(100 / pairs.clamp(1, 100)).expect("it is at most 100");
    let mut seen = BTreeSet::new();
    let record = |(label, port): (Option<&str>, u16)| {
        let host = label.map_or_else(|| service.to_owned(), |label| format!("{label}.{service}"));
        RecordData::Service { weight, port, host }
    };
    targets.filter(|target| seen.insert(*target)).take(limit).map(record).collect()
}

impl Selection<'_> {
    fn ports(self, ports: &[Port]) -> impl Iterator<Item = &Port> {
        let matches = |wanted: &str, actual: &str| wanted.is_empty() || wanted == actual;
        ports.iter().filter(move |port| match self {
            Self::All | Self::Host(_) => true,
            Self::Port { name, protocol } => {
                matches(name, &port.name) && matches(protocol, &port.protocol)
            }
        })
    }

    fn hosts(self, group: &Group) -> &[Host] {
        let hosts = &group.hosts[..];
        match self {
            Self::Host(wanted) => {
                let hosts = &hosts[hosts.partition_point(|(label, _)| label.as_str() < wanted)..];
                &hosts[..hosts.partition_point(|(label, _)| label == wanted)]
            }
            Self::Port { .. } if self.ports(&group.ports).next().is_none() => &[],
            Self::All | Self::Port { .. } => hosts,
        }
    }
}

impl Port {
    fn new(name: &str, protocol: &str, number: Option<i64>) -> Option<Self> {
        let protocol = if protocol.is_empty() { "TCP" } else { protocol };
        Some(Self {
            name: name.to_ascii_lowercase(),
            protocol: protocol.to_ascii_lowercase(),
            number: number?.try_into().ok()?,
        })
    }
}

fn groups(slices: &[EndpointSlice<'_>]) -> Vec<Group> {
    let mut groups: BTreeMap<Vec<Port>, BTreeSet<Host>> = BTreeMap::new();
    for slice in slices {
        let ports = slice.ports().iter();
        let ports = ports.filter_map(|port| Port::new(port.name(), port.protocol(), port.port()));
        let hosts = groups.entry(ports.collect()).or_default();
        // With `publishNotReadyAddresses`, the controller marks all endpoints as ready.
        for endpoint in
            slice.endpoints().iter().filter(|endpoint| endpoint.conditions().ready() != Some(false))
        {
            // A slice of the type FQDN has names, which get no records.
            let addresses = endpoint.addresses().iter().filter_map(|ip| ip.parse().ok());
            hosts.extend(addresses.map(|address| (label(endpoint.hostname(), address), address)));
        }
    }
    let group = |(ports, hosts)| Group { ports, hosts: Vec::from_iter(hosts) };
    groups.into_iter().map(group).collect()
}

/// Returns the host name of an endpoint, or else its address with dashes.
fn label(hostname: &str, address: IpAddr) -> String {
    if is_valid_name(hostname) {
        return hostname.to_ascii_lowercase();
    }
    let dashed = address.to_string().replace(['.', ':'], "-");
    if dashed.ends_with('-') { dashed + "0" } else { dashed }
}
