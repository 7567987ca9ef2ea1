//! Numbers, addresses and names of the simulated processes and machines. The sessions between them
//! use IPv4 addresses, also in a cluster with IPv6.
use crate::evidence::FAULT_PHASE;
use crate::faults::{AGENTS, REPLACEMENT_OFFSET};
use crate::world::trace::Node;
use consensus::MemberInfo;
use model::ip_family::{IpFamily, address_bits};
use std::net::{IpAddr, SocketAddr};

/// The ID of the simulated cluster.
pub(crate) const CLUSTER: &str = "simulated";
/// Machines, which run the containers, are numbered above this value.
pub(crate) const MACHINES: u16 = 10_000;
/// Clients and watchers are numbered above these values.
pub(crate) const CLIENTS: u16 = 100;
pub(crate) const WATCHERS: u16 = 200;
/// The watchers of the workload `log`.
pub(crate) const LOG_WATCHERS: [Node; 3] = [Node(211), Node(212), Node(213)];
/// The label selector of each pod watcher.
pub(crate) const WATCH_SELECTORS: [Option<(&str, &str)>; 2] = [None, Some(("app", "web0"))];
/// The member that bootstraps the cluster.
pub(crate) const FOUNDER: Node = Node(1);

/// Returns the first address at which members and agents reach a member.
pub(crate) fn link(node: Node) -> String {
    format!("10.0.0.{}:7443", node.0)
}

/// Returns the first address of a member's API.
pub(crate) fn api(node: Node) -> SocketAddr {
    SocketAddr::from(([10, 0, 0, u8::try_from(node.0).unwrap_or(255)], 6443))
}

/// Returns a member's first entry in the Raft membership.
pub(crate) fn info(node: Node) -> MemberInfo {
    MemberInfo {
        id: u64::from(node.0),
        name: name(node),
        link: link(node),
        api: api(node).to_string(),
    }
}

/// Returns the name of a process or machine, such as `m1` or `n2`.
pub(crate) fn name(node: Node) -> String {
    if node.0 == 0 {
        return FAULT_PHASE.into();
    }
    if node.0 > MACHINES {
        return format!("n{}", node.0 - MACHINES);
    }
    if (REPLACEMENT_OFFSET + 1..2 * REPLACEMENT_OFFSET).contains(&node.0) {
        return format!("m{}", node.0 - REPLACEMENT_OFFSET);
    }
    if node.0 > AGENTS { format!("n{}", node.0 - AGENTS) } else { format!("m{}", node.0) }
}

/// Returns the address in `family` of the machine with this IPv4 address.
pub(crate) fn in_family(ipv4: IpAddr, family: IpFamily) -> IpAddr {
    match family {
        IpFamily::Ipv4 => ipv4,
        IpFamily::Ipv6 => family.address(0xfd00 << 112 | address_bits(ipv4)),
    }
}
