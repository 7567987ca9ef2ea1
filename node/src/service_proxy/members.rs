//! Reads the members' addresses from the EndpointSlices of the Service `kubernetes`. Pure.
//!
//! Members that listen on 127.0.0.1 are listed with the address 10.96.255.255 by default. Nodes
//! lead it to the members, and their certificates name it, so pods can dial these endpoints. While
//! all pods run as plain processes, the slices list 127.0.0.1.
use super::slice::ProxiedSlice;
use crate::service_objects::decode_text;
use api::kinds::core::service::cluster_ips::{LINK_ADDRESSES, MEMBER_LOOPBACK};
use api::typed::discovery_v1::EndpointSlice;
use model::ip_family::IpFamily;
use std::collections::BTreeSet;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;

/// Where the members listen, whether they are ready or not.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Members {
    /// The API addresses (TCP), as the slices list them.
    pub(super) api: BTreeSet<SocketAddr>,
    /// The link addresses (UDP). The IP is unspecified if the member advertises a host name.
    pub(super) link: BTreeSet<SocketAddr>,
}

impl Members {
    pub(crate) fn new(slices: &[Arc<str>]) -> Self {
        let mut members = Self::default();
        for text in slices {
            if !ProxiedSlice::decode(text).is_some_and(|slice| slice.is_of_members()) {
                continue;
            }
            let slice = decode_text(text);
            let slice = EndpointSlice::new(&slice);
            let port = slice.ports().first().and_then(|port| port.port()?.try_into().ok());
            // The leader writes only valid addresses.
            members.api.extend(slice.endpoints().iter().filter_map(|endpoint| {
                Some(SocketAddr::new(endpoint.addresses().first()?.parse().ok()?, port?))
            }));

            let links = slice.metadata().annotations().get(LINK_ADDRESSES).unwrap_or_default();
            // An entry without a port names nothing that a Service could capture.
            members.link.extend(links.split(',').filter_map(|link| {
                let (host, port) = link.rsplit_once(':')?;
                let ip =
                    host.trim_matches(['[', ']']).parse().unwrap_or(IpFamily::Ipv4.unspecified());
                Some(SocketAddr::new(ip, port.parse().ok()?))
            }));
        }
        members
    }

    /// Returns whether a member has this address.
    pub(super) fn has(&self, ip: IpAddr) -> bool {
        self.api.iter().chain(&self.link).any(|address| address.ip() == ip)
    }
}

/// Returns the address at which the node's machine reaches a member that is listed with `ip`.
pub(crate) fn on_machine(ip: IpAddr) -> IpAddr {
    if ip == MEMBER_LOOPBACK { IpFamily::Ipv4.loopback() } else { ip }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each node rewrites the rules of all Services when the members differ.
    #[test]
    fn a_member_that_stops_being_ready_changes_nothing() {
        let (label, manager) = api::kinds::core::service::cluster_ips::MEMBERS_MANAGER;
        let [ready, unready] = [true, false].map(|ready| {
            let slice = serde_json::json!({
                "metadata": {"namespace": "default", "labels": {label: manager}},
                "addressType": "IPv4", "ports": [{"port": 6443}],
                "endpoints": [{"addresses": ["192.0.2.1"], "conditions": {"ready": ready}}],
            });
            Members::new(&[slice.to_string().into()])
        });
        assert!(unready.has(IpAddr::from([192, 0, 2, 1])));
        assert_eq!(ready, unready);
    }
}
