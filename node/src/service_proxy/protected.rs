//! The addresses that no Service may take, whatever the API server has admitted. A rule for one of
//! them would intercept the traffic of pods, or cut a node off from the members, which alone can
//! withdraw the rule. Pure.
//!
//! If a member's machine is also a node, only the ports of the API, the link and the tunnel are
//! protected on its address.
use super::members::Members;
use super::port::Protocol;
use crate::network::VXLAN_PORT;
use api::pod_range::Cidr;
use model::ip_family::IpFamily;
use std::collections::BTreeSet;
use std::net::{IpAddr, SocketAddr};

/// The addresses that the cluster uses.
#[derive(Clone, Debug, Default)]
pub struct ClusterAddresses {
    /// The pod CIDRs of all nodes. Each contains the address of its node's DNS server.
    pub pods: BTreeSet<Cidr>,
    /// The ranges of all ServiceCIDRs.
    pub services: BTreeSet<Cidr>,
    /// The machines of the other nodes.
    pub nodes: BTreeSet<IpAddr>,
}

pub(super) struct Protected<'a> {
    pub(super) cluster: &'a ClusterAddresses,
    pub(super) members: Members,
    /// The addresses of this machine.
    pub(super) own: BTreeSet<IpAddr>,
}

impl Protected<'_> {
    /// Names the owner of an address that cannot be a cluster IP, which takes all its ports.
    pub(super) fn owner_of_address(&self, ip: IpAddr) -> Option<&'static str> {
        if is_within(&self.cluster.pods, ip) {
            Some("the pod network")
        } else if self.own.contains(&ip) {
            // The addresses of other nodes do not count, because a node may report any.
            Some("this node")
        } else {
            self.members.has(ip).then_some("a member")
        }
    }

    /// Names the owner of a port that cannot be served on an external or load balancer address. A
    /// machine with a node shares the ports that the cluster does not need.
    pub(super) fn owner_of_port(
        &self,
        address: SocketAddr,
        protocol: Protocol,
    ) -> Option<&'static str> {
        let ip = address.ip();
        let port = address.port();
        let is_node = self.own.contains(&ip) || self.cluster.nodes.contains(&ip);
        let by_name = SocketAddr::new(IpFamily::Ipv4.unspecified(), port);
        let is_link = [address, by_name].iter().any(|link| self.members.link.contains(link));
        match protocol {
            Protocol::Udp if is_link => Some("a member"),
            Protocol::Tcp if self.members.api.contains(&address) => Some("a member"),
            Protocol::Udp if is_node && port == VXLAN_PORT => Some("the pod network"),
            _ if is_node && !is_within(&self.cluster.pods, ip) => None,
            _ if is_within(&self.cluster.services, ip) => Some("a ServiceCIDR"),
            _ => self.owner_of_address(ip),
        }
    }
}

/// Returns whether one of the ranges contains `ip`. It looks up one range of each length, instead
/// of reading all of them.
fn is_within(ranges: &BTreeSet<Cidr>, ip: IpAddr) -> bool {
    (0..=IpFamily::of(ip).bits()).any(|length| ranges.contains(&Cidr::around(ip, length)))
}
