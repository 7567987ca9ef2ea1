//! The interface for routing traffic to the pods of other nodes. Members send the list of nodes.
use super::NetworkFuture;
use super::address::Cidr;
use std::net::Ipv4Addr;

/// The pod CIDR and host address of another node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Route {
    pub node: String,
    pub range: Cidr,
    pub address: Ipv4Addr,
}

/// The routes that this node should have.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct DesiredRoutes {
    /// This node's pod CIDR, once it is assigned.
    pub own: Option<Cidr>,
    /// All other nodes, by name.
    pub others: Vec<Route>,
}

/// Routes pod traffic between nodes.
pub trait Routes: Send + Sync {
    /// Replaces all routes. Idempotent; the caller should retry after an error. Returns a warning
    /// if routing is degraded, for example because a peer is unreachable. An invalid route is left
    /// out, with a warning. Changes nothing while the node has no pod CIDR.
    fn apply<'a>(
        &'a self,
        reach: &'a DesiredRoutes,
    ) -> NetworkFuture<'a, Result<Option<String>, String>>;

    /// Removes all routes. Idempotent.
    fn remove(&self) -> NetworkFuture<'_, Result<(), String>>;
}

/// Installs no routes. For nodes without a pod network.
pub struct NoRoutes;

impl Routes for NoRoutes {
    fn apply<'a>(
        &'a self,
        _: &'a DesiredRoutes,
    ) -> NetworkFuture<'a, Result<Option<String>, String>> {
        Box::pin(async { Ok(None) })
    }

    fn remove(&self) -> NetworkFuture<'_, Result<(), String>> {
        Box::pin(async { Ok(()) })
    }
}
