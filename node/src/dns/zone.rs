//! The cluster's DNS zone, built from Services and EndpointSlices (Kubernetes DNS specification
//! 1.1.0). Pure.
use super::DnsInputs;
use crate::network::SERVICE_NAME_LABEL;
use api::typed::ServiceType;
use api::typed::core_v1::Service;
use api::typed::discovery_v1::EndpointSlice;
use serde::{Deserialize, Serialize};
use std::borrow::Cow;
use std::collections::BTreeMap;
use std::net::IpAddr;

/// The specification's version, served as `dns-version`.
const VERSION: &str = "1.1.0";
/// Maximum lengths of a name and of a label (RFC 1035, 2.3.4).
const NAME_MAX: usize = 253;
const LABEL_MAX: usize = 63;

/// The data of a DNS record.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum RecordData {
    Address(IpAddr),
    /// CNAME.
    Alias(String),
    /// SRV.
    Service {
        port: u16,
        host: String,
    },
    /// PTR.
    Pointer(String),
    Text(String),
    /// NS.
    Server(String),
}

/// The result of a zone lookup.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Lookup<'a> {
    /// The name exists, possibly without records.
    Records(Cow<'a, [RecordData]>),
    /// The name is in the cluster domain and does not exist.
    Missing,
    /// The name is outside the zone.
    OutsideZone,
}

/// Records by name. Names are in lower case, without the trailing dot.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Zone {
    domain: String,
    names: BTreeMap<String, Vec<RecordData>>,
}

impl Zone {
    #[must_use]
    pub fn new(inputs: &DnsInputs) -> Self {
        let domain = inputs.domain.trim_matches('.').to_ascii_lowercase();
        let mut zone = Self { domain: domain.clone(), names: BTreeMap::new() };
        let server = format!("ns.dns.{domain}");
        zone.add(&domain, RecordData::Server(server.clone()));
        zone.add(&format!("dns-version.{domain}"), RecordData::Text(VERSION.into()));
        if let Some(range) = inputs.range {
            zone.add(&server, RecordData::Address(range.gateway().into()));
        }
        zone.add_name(&format!("svc.{domain}"));
        zone.add_name(&format!("pod.{domain}"));
        let mut slices: BTreeMap<(&str, &str), Vec<EndpointSlice<'_>>> = BTreeMap::new();
        for slice in inputs.slices.iter().map(EndpointSlice::new) {
            let service = slice.metadata().labels().get(SERVICE_NAME_LABEL).unwrap_or_default();
            slices.entry((slice.metadata().namespace(), service)).or_default().push(slice);
        }
        for service in inputs.services.iter().map(Service::new) {
            let (namespace, name) = (service.metadata().namespace(), service.metadata().name());
            let slices = slices.get(&(namespace, name)).map_or(&[][..], Vec::as_slice);
            zone.add_service(&format!("{name}.{namespace}.svc.{domain}"), service, slices);
        }
        for data in zone.names.values_mut() {
            data.sort();
            data.dedup();
        }
        zone
    }

    #[must_use]
    pub fn domain(&self) -> &str {
        &self.domain
    }

    /// Looks up a name in lower case, without the trailing dot.
    #[must_use]
    pub fn find(&self, name: &str) -> Lookup<'_> {
        if let Some(data) = self.names.get(name) {
            return Lookup::Records(Cow::Borrowed(data));
        }
        let Some(inner) = name.strip_suffix(&self.domain).and_then(|rest| rest.strip_suffix('.'))
        else {
            return Lookup::OutsideZone;
        };
        let pod = inner.strip_suffix(".pod").map(|pod| pod.split_once('.').unwrap_or(("", pod)));
        match pod {
            Some((_, namespace)) if namespace.is_empty() || namespace.contains('.') => {
                Lookup::Missing
            }
            // The node has no list of namespaces, so every namespace exists.
            Some(("", _)) => Lookup::Records(Cow::Borrowed(&[])),
            Some((address, _)) => match parse_dashed(address) {
                Some(address) => Lookup::Records(Cow::Owned(vec![RecordData::Address(address)])),
                None => Lookup::Missing,
            },
            None => Lookup::Missing,
        }
    }

    fn add_service(&mut self, name: &str, service: Service<'_>, slices: &[EndpointSlice<'_>]) {
        let spec = service.spec();
        self.add_name(name);
        if spec.r#type() == ServiceType::ExternalName {
            let target = spec.external_name().trim_end_matches('.').to_ascii_lowercase();
            if is_valid_name(&target) && target.parse::<IpAddr>().is_err() {
                self.add(name, RecordData::Alias(target));
            }
            return;
        }
        if spec.cluster_ip() == "None" {
            for slice in slices {
                self.add_endpoints(name, *slice, spec.publish_not_ready_addresses());
            }
            return;
        }
        let addresses = spec.cluster_ips().iter().chain([spec.cluster_ip()]);
        for address in addresses.filter_map(|address| address.parse::<IpAddr>().ok()) {
            self.add(name, RecordData::Address(address));
            self.add(&reverse_name(address), RecordData::Pointer(name.to_owned()));
        }
        for port in spec.ports() {
            self.add_port(name, port.name(), port.protocol(), port.port(), name);
        }
    }

    /// Adds the endpoints of a headless Service, each with its own name under the Service's.
    fn add_endpoints(&mut self, name: &str, slice: EndpointSlice<'_>, all: bool) {
        for endpoint in slice.endpoints() {
            if !all && endpoint.conditions().ready() == Some(false) {
                continue;
            }
            for address in endpoint.addresses().iter().filter_map(|address| address.parse().ok()) {
                let host = match endpoint.hostname() {
                    "" => IpAddr::to_string(&address).replace(['.', ':'], "-"),
                    host => host.to_ascii_lowercase(),
                };
                let host = format!("{host}.{name}");
                self.add(name, RecordData::Address(address));
                self.add(&host, RecordData::Address(address));
                self.add(&reverse_name(address), RecordData::Pointer(host.clone()));
                for port in slice.ports() {
                    self.add_port(name, port.name(), port.protocol(), port.port(), &host);
                }
            }
        }
    }

    /// Adds the SRV record of a named port.
    fn add_port(
        &mut self,
        service: &str,
        name: &str,
        protocol: &str,
        number: Option<i64>,
        host: &str,
    ) {
        let number = number.and_then(|number| u16::try_from(number).ok());
        let protocol = if protocol.is_empty() { "TCP" } else { protocol };
        if let Some(number) = number.filter(|_| !name.is_empty()) {
            let at = format!("_{name}._{protocol}.{service}").to_ascii_lowercase();
            self.add(&at, RecordData::Service { port: number, host: host.to_owned() });
        }
    }

    fn add(&mut self, name: &str, data: RecordData) {
        if is_valid_name(name) {
            self.add_name(name);
            self.names.entry(name.to_owned()).or_default().push(data);
        }
    }

    /// Adds the name and its ancestors up to the cluster domain as empty non-terminals (RFC 8020).
    fn add_name(&mut self, name: &str) {
        let mut name = name;
        while is_valid_name(name) && !self.names.contains_key(name) {
            self.names.insert(name.to_owned(), Vec::new());
            match name.split_once('.') {
                Some((_, above)) if above.ends_with(&self.domain) => name = above,
                _ => break,
            }
        }
    }
}

fn is_valid_name(name: &str) -> bool {
    name.len() <= NAME_MAX && name.split('.').all(|label| (1..=LABEL_MAX).contains(&label.len()))
}

/// The name for a reverse lookup of the address (RFC 1035, 3.5; RFC 3596, 2.5).
fn reverse_name(address: IpAddr) -> String {
    match address {
        IpAddr::V4(address) => {
            let [a, b, c, d] = address.octets();
            format!("{d}.{c}.{b}.{a}.in-addr.arpa")
        }
        IpAddr::V6(address) => {
            let digits = address
                .octets()
                .into_iter()
                .rev()
                .map(|byte| format!("{:x}.{:x}.", byte & 15, byte >> 4));
            digits.collect::<String>() + "ip6.arpa"
        }
    }
}

/// Parses an address written with dashes, such as `10-244-1-7`.
fn parse_dashed(text: &str) -> Option<IpAddr> {
    text.replace('-', ".").parse().or_else(|_| text.replace('-', ":").parse()).ok()
}

#[cfg(test)]
mod tests;
