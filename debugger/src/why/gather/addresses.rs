//! Finds the servers that a container's errors name, inside and outside the cluster.
//!
//! The caller supplies the errors. So whether an address counts as outside must not depend on
//! objects that the caller may not read, or a tenant could test guesses about other namespaces.
use crate::why::gather::calls;
use crate::why::gather::calls::Call;
use crate::why::gather::log_reader::LogReader;
use crate::why::gather::output::ErrorLines;
use api::cluster_network::ClusterNetwork;
use api::kinds::core::service::cluster_ips::ranges_of;
use api::typed::core_v1::Service;
use api::typed::networking_v1::ServiceCIDR;
use core::net::IpAddr;
use model::object::Object;
use model::object::key::Key;
use std::collections::BTreeMap;
use symptoms::words::is_connection_failure;

/// The usual endings of host names. Other words with a dot may be files, or `SERVICE.NAMESPACE`.
const DOMAINS: [&str; 14] = [
    "com", "net", "org", "io", "cloud", "internal", "corp", "lan", "example", "invalid", "de",
    "uk", "eu", "cn",
];

#[derive(Clone)]
pub(crate) enum OutsideServer {
    Address(String),
    /// A Service that is another name for it.
    Alias(Key),
}

#[derive(Clone, Default)]
pub(crate) struct Servers {
    pub(crate) services: BTreeMap<Key, Call>,
    /// A server outside the cluster to which a connection has failed.
    pub(crate) outside: Option<OutsideServer>,
    /// Whether the last error is a failed connection, or names a Service.
    pub(crate) are_in_last_error: bool,
}

impl Servers {
    pub(crate) fn named_by(log: LogReader<'_>, pod: &Object, errors: &ErrorLines) -> Self {
        let services = calls::find(log, pod, &errors.text());
        let ends_host = |letter: char| !letter.is_ascii_alphanumeric() && !"-.".contains(letter);
        // In a failed connection, the server is the last address. A client's may come before it.
        let words = errors.connection_failures().flat_map(|line| line.rsplit(ends_host));
        let mut hosts = words.map(|word| word.trim_end_matches('.'));
        let address = hosts.find(|host| is_outside(log, pod, host));
        let address = address.map(|host| OutsideServer::Address(host.into()));

        let mut aliases = services.keys().filter(|key| leads_outside(log, key));
        let alias = aliases.next().cloned().map(OutsideServer::Alias);
        let outside = if errors.is_about_connection() { address.or(alias) } else { None };
        let are_in_last_error = errors.last_error().is_some_and(|line| {
            is_connection_failure(line) || !calls::find(log, pod, line).is_empty()
        });
        Self { services, outside, are_in_last_error }
    }

    /// Whether the errors name a server, but not this Service.
    pub(crate) fn are_other_than(&self, service: &Key) -> bool {
        let has_host = self.outside.is_some() || self.services.values().any(|call| call.is_host);
        has_host && !self.services.contains_key(service)
    }
}

fn is_outside(log: LogReader<'_>, pod: &Object, host: &str) -> bool {
    let Ok(address) = host.parse::<IpAddr>() else {
        let has_domain = host.rsplit_once('.').is_some_and(|(_, end)| DOMAINS.contains(&end));
        return has_domain && !host.contains(".svc") && calls::find(log, pod, host).is_empty();
    };
    let view = log.past.present;
    let network = ClusterNetwork::read(view);
    let mut added_ranges = view
        .list(ServiceCIDR::RESOURCE, None)
        .flat_map(|range| ranges_of(ServiceCIDR::new(&log.decode(range))));
    let is_inside = address.is_loopback()
        || address.is_unspecified()
        || pod.facet.field("status.podIP") == Some(host)
        || network.is_pod_address(address)
        || network.services.holds(address)
        || added_ranges.any(|range| range.holds(address));
    !is_inside
}

/// Whether the Service is only another name for a host outside the cluster.
fn leads_outside(log: LogReader<'_>, key: &Key) -> bool {
    let Some(service) = log.get(key) else { return false };
    let name = log.decode_at(&service, &Service::FIELD.spec().external_name());
    name.as_str().is_some_and(|name| !name.contains(".svc"))
}
