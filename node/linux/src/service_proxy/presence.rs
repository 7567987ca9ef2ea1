//! Tells which agents run in this machine's network namespace. Each holds an abstract socket with
//! the name of its node, which the kernel releases when the agent exits.
use std::os::linux::net::SocketAddrExt as _;
use std::os::unix::net::{SocketAddr, UnixDatagram};

fn address(node: &str) -> std::io::Result<SocketAddr> {
    SocketAddr::from_abstract_name(format!("rutter/agent/{node}"))
}

/// Marks the node's agent as running until the socket is dropped. `None` if an agent of another
/// cluster has the name.
pub(crate) fn announce(node: &str) -> Option<UnixDatagram> {
    UnixDatagram::bind_addr(&address(node).ok()?).ok()
}

pub(super) fn is_announced(node: &str) -> bool {
    UnixDatagram::unbound().and_then(|socket| socket.connect_addr(&address(node)?)).is_ok()
}
