//! The cluster's DNS zone, built from Services and EndpointSlices. It has the names of CoreDNS's
//! plug-in `kubernetes`, which include those of the Kubernetes DNS specification 1.1.0. Pure.
//!
//! Records are derived for each query, because a Service has one SRV record for each pair of a port
//! and an endpoint.
mod record;
mod service;

pub use record::RecordData;

use super::DnsInputs;
use crate::network::SERVICE_NAME_LABEL;
use api::typed::core_v1::Service;
use api::typed::discovery_v1::EndpointSlice;
use record::is_valid_name;
use serde::{Deserialize, Serialize};
use service::{Selection, ServiceNames};
use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::sync::OnceLock;

/// The specification's version, served as `dns-version`.
const VERSION: &str = "1.1.0";

/// The result of a zone lookup.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Lookup {
    /// The name exists, possibly without records.
    Records(Vec<RecordData>),
    /// The name is in the cluster domain and does not exist.
    Missing,
    /// The name is outside the zone.
    OutsideZone,
}

/// All names that its methods take and return are in lower case, without the trailing dot.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Zone {
    domain: String,
    /// The address of this node's DNS server.
    server: Option<Ipv4Addr>,
    /// By namespace, then by name.
    namespaces: BTreeMap<String, BTreeMap<String, ServiceNames>>,
    /// The names of each address. Only a server that gets a reverse query needs them.
    #[serde(skip)]
    pointers: OnceLock<BTreeMap<IpAddr, BTreeSet<String>>>,
}

impl Zone {
    #[must_use]
    pub fn new(inputs: &DnsInputs) -> Self {
        let mut slices: BTreeMap<(&str, &str), Vec<EndpointSlice<'_>>> = BTreeMap::new();
        for slice in inputs.slices.iter().map(EndpointSlice::new) {
            let service = slice.metadata().labels().get(SERVICE_NAME_LABEL).unwrap_or_default();
            slices.entry((slice.metadata().namespace(), service)).or_default().push(slice);
        }

        let mut zone = Self {
            domain: inputs.domain.trim_matches('.').to_ascii_lowercase(),
            server: inputs.range.map(|range| range.gateway()),
            ..Self::default()
        };
        for service in inputs.services.iter().map(Service::new) {
            let (namespace, name) = (service.metadata().namespace(), service.metadata().name());
            if is_valid_name(namespace) && is_valid_name(name) {
                let slices = slices.get(&(namespace, name)).map_or(&[][..], Vec::as_slice);
                let services = zone.namespaces.entry(namespace.to_owned()).or_default();
                services.insert(name.to_owned(), ServiceNames::new(service, slices));
            }
        }
        zone
    }

    #[must_use]
    pub fn domain(&self) -> &str {
        &self.domain
    }

    /// The records of a name, except for SRV and PTR.
    #[must_use]
    pub fn find(&self, name: &str) -> Lookup {
        let Some(labels) = self.labels(name) else { return Lookup::OutsideZone };
        let one = |address: IpAddr| vec![RecordData::Address(address)];
        let records = match labels[..] {
            [] => Some(vec![RecordData::Server(self.server().0)]),
            ["dns-version"] => Some(vec![RecordData::Text(VERSION.into())]),
            ["ns", "dns"] => self.server().1.map(one),
            // The node has no list of namespaces, so every namespace may have pods.
            ["svc" | "pod"] | [_, "pod"] => Some(Vec::new()),
            [.., address, _, "pod"] if labels.len() <= 5 => parse_dashed(address).map(one),
            [namespace, "svc"] => self.namespaces.contains_key(namespace).then(Vec::new),
            _ => self.service(&labels).and_then(|(service, selection)| service.records(selection)),
        };
        records.map_or(Lookup::Missing, Lookup::Records)
    }

    /// At most `limit` SRV records of a name. `rotation` chooses the first endpoint.
    #[must_use]
    pub fn service_records(&self, name: &str, rotation: usize, limit: usize) -> Vec<RecordData> {
        let labels = self.labels(name).unwrap_or_default();
        let Some((service, selection)) = self.service(&labels) else { return Vec::new() };
        let own_name = format!("{}.{}", labels[labels.len() - 3..].join("."), self.domain);
        service.service_records(selection, &own_name, rotation, limit)
    }

    /// The PTR records of a name below `in-addr.arpa` or `ip6.arpa`: the Service with that cluster
    /// IP, or else each endpoint with that address.
    #[must_use]
    pub fn pointer_records(&self, name: &str) -> Vec<RecordData> {
        let Some(address) = parse_reverse(name) else { return Vec::new() };
        let names = self.pointers.get_or_init(|| self.index_addresses()).get(&address);
        names.into_iter().flatten().cloned().map(RecordData::Pointer).collect()
    }

    /// The name and the address of the zone's server: those of the Service `kube-dns`, if it
    /// exists.
    fn server(&self) -> (String, Option<IpAddr>) {
        let service = self.service(&["kube-dns", "kube-system", "svc"]);
        match service.and_then(|(service, _)| service.cluster_ips().first()) {
            Some(address) => (format!("kube-dns.kube-system.svc.{}", self.domain), Some(*address)),
            None => (format!("ns.dns.{}", self.domain), self.server.map(IpAddr::from)),
        }
    }

    fn index_addresses(&self) -> BTreeMap<IpAddr, BTreeSet<String>> {
        let (mut endpoints, mut cluster_ips) = (BTreeMap::<_, BTreeSet<_>>::new(), BTreeMap::new());
        for (namespace, services) in &self.namespaces {
            for (name, service) in services {
                let name = format!("{name}.{namespace}.svc.{}", self.domain);
                for (label, address) in service.hosts() {
                    endpoints.entry(*address).or_default().insert(format!("{label}.{name}"));
                }
                for address in service.cluster_ips() {
                    cluster_ips.insert(*address, BTreeSet::from([name.clone()]));
                }
            }
        }
        endpoints.append(&mut cluster_ips);
        endpoints
    }

    /// The labels before the cluster domain; `None` for a name outside it.
    fn labels<'a>(&self, name: &'a str) -> Option<Vec<&'a str>> {
        match name.strip_suffix(&self.domain)? {
            "" => Some(Vec::new()),
            inner => Some(inner.strip_suffix('.')?.split('.').collect()),
        }
    }

    fn service<'a>(&self, labels: &[&'a str]) -> Option<(&ServiceNames, Selection<'a>)> {
        let [prefix @ .., name, namespace, "svc"] = labels else { return None };
        let bare = |label: &'a str| label.strip_prefix('_').unwrap_or(label);
        let selection = match *prefix {
            [] => Selection::All,
            [host] => Selection::Host(host),
            [port, protocol] => Selection::Port { name: bare(port), protocol: bare(protocol) },
            _ => return None,
        };
        Some((self.namespaces.get(*namespace)?.get(*name)?, selection))
    }
}

/// Parses the name of a reverse lookup (RFC 1035, 3.5; RFC 3596, 2.5).
fn parse_reverse(name: &str) -> Option<IpAddr> {
    if let Some(octets) = name.strip_suffix(".in-addr.arpa") {
        let reversed: Ipv4Addr = octets.parse().ok()?;
        return Some(Ipv4Addr::from_bits(reversed.to_bits().swap_bytes()).into());
    }
    let digits: Vec<&str> = name.strip_suffix(".ip6.arpa")?.rsplit('.').collect();
    let is_digit = |digit: &&str| matches!(digit.as_bytes(), [byte] if byte.is_ascii_hexdigit());
    if digits.len() != 32 || !digits.iter().all(is_digit) {
        return None;
    }
    Some(Ipv6Addr::from_bits(u128::from_str_radix(&digits.concat(), 16).ok()?).into())
}

/// Parses an address written with dashes, such as `10-244-1-7`.
fn parse_dashed(text: &str) -> Option<IpAddr> {
    text.replace('-', ".").parse().or_else(|_| text.replace('-', ":").parse()).ok()
}

#[cfg(test)]
mod tests;
