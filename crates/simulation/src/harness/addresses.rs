//! Who is where: the numbers of processes and machines in the world, their addresses, and what they are called. It starts and holds nothing.
use crate::faults::{AGENTS, PLACED};
use crate::world::trace::Node;
use consensus::MemberInfo;
use std::net::SocketAddr;

/// Where the containers of the agents' machines run.
pub(crate) const SEATS: u16 = 10_000;
/// Clients, and those that watch, are the nodes after these.
pub(crate) const CLIENTS: u16 = 100;
pub(crate) const WATCHERS: u16 = 200;
/// What they watch: pods, all or those with this label.
pub(crate) const WATCHED: [Option<(&str, &str)>; 2] = [None, Some(("app", "web0"))];
/// The member that founds every cluster.
pub(crate) const FOUNDER: Node = Node(1);

/// Where members and nodes reach a member.
pub(crate) fn link(node: Node) -> String {
    format!("10.0.0.{}:7443", node.0)
}

/// Where clients reach it.
pub(crate) fn api(node: Node) -> SocketAddr {
    SocketAddr::from(([10, 0, 0, u8::try_from(node.0).unwrap_or(255)], 6443))
}

/// A member as the others know it.
pub(crate) fn info(node: Node) -> MemberInfo {
    MemberInfo { id: u64::from(node.0), name: name(node), link: link(node), api: api(node).to_string() }
}

/// What the process on `node`, or the machine whose containers run there, is called.
pub(crate) fn name(node: Node) -> String {
    if node.0 == 0 {
        return "storm".into();
    }
    if node.0 > SEATS {
        return format!("n{}", node.0 - SEATS);
    }
    if (PLACED + 1..2 * PLACED).contains(&node.0) {
        return format!("m{}", node.0 - PLACED);
    }
    if node.0 > AGENTS { format!("n{}", node.0 - AGENTS) } else { format!("m{}", node.0) }
}
