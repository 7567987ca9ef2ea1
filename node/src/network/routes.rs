//! The interface for routing traffic to the pods of other nodes. Members send the list of nodes.
//!
//! An implementation keeps its state on the machine, so that a restarted agent finds it. The Node's
//! condition `NetworkUnavailable` is true after an error. After a warning it is false, with the
//! reason `Impaired`.
use super::NetworkError;
use super::NetworkFuture;
use super::nft::NftError;
use crate::system_error::SystemError;
use api::pod_range::Cidr;
use std::collections::BTreeMap;
use std::net::IpAddr;

/// Why the routes cannot be written or removed.
#[derive(Debug, thiserror::Error)]
pub enum RoutesError {
    /// This node's pod CIDR overlaps another network of the host. The message names both.
    #[error("{0}")]
    PodCidrConflict(String),
    #[error("this host has no loopback interface")]
    NoLoopback,
    #[error(
        "the VXLAN tunnel needs an IPv4 node address, but this node does not reach the members \
         over IPv4"
    )]
    NoIpAddress,
    #[error(
        "cannot create the VXLAN device (UDP port {port}): {source}; if this kernel lacks VXLAN, \
         choose --pod-routes direct"
    )]
    CreateTunnel { port: u16, source: std::io::Error },
    #[error("the VXLAN device was deleted right after its creation")]
    TunnelDeleted,
    #[error(
        "cannot assign pod addresses: the CNI plug-in {name} is not in {}; install \
         containernetworking-plugins, or set `bin_dir` in containerd's configuration",
        .dirs.join(", ")
    )]
    MissingCniPlugin { name: &'static str, dirs: Vec<String> },
    #[error(transparent)]
    Network(#[from] NetworkError),
    #[error(transparent)]
    Nft(#[from] NftError),
    #[error(transparent)]
    System(#[from] SystemError),
}

/// The pod CIDR and host address of another node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Route {
    pub node: String,
    pub range: Cidr,
    pub address: IpAddr,
}

/// The new route to each of some nodes; `None` if the node has left.
pub type RouteChanges = BTreeMap<String, Option<Route>>;

/// The routes that this node should have.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct DesiredRoutes {
    /// This node's pod CIDR, once it is assigned.
    pub own: Option<Cidr>,
    /// This machine's address, which may have changed since the agent started.
    pub address: Option<IpAddr>,
    /// All other nodes, by name.
    pub others: Vec<Route>,
    pub filter: ForwardFilter,
}

/// Decides which packets the node forwards.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ForwardFilter {
    /// The ranges of all ServiceCIDRs.
    pub services: Vec<Cidr>,
    /// The networks whose hosts may use the node as a router.
    pub routed: Vec<Cidr>,
    /// Whether pods may send with any source address.
    pub any_pod_source: bool,
}

/// Routes the pod traffic of one IP family between nodes.
pub trait Routes: Send + Sync {
    /// Replaces all routes. Idempotent; the caller should retry after an error. Returns a warning
    /// if routing is degraded, for example because a peer is unreachable. An invalid route is left
    /// out, with a warning. Changes nothing while the node has no pod CIDR.
    fn apply<'a>(
        &'a self,
        reach: &'a DesiredRoutes,
    ) -> NetworkFuture<'a, Result<Option<String>, RoutesError>>;

    /// Changes the routes to some nodes, after an `apply` that gave no warning. Returns false if
    /// the change needs more, for example because a route is invalid. The caller must then call
    /// [`Self::apply`], and also after an error.
    fn update<'a>(
        &'a self,
        changed: &'a RouteChanges,
    ) -> NetworkFuture<'a, Result<bool, RoutesError>>;

    /// Removes all routes. Idempotent.
    fn remove(&self) -> NetworkFuture<'_, Result<(), RoutesError>>;
}

/// Installs no routes. For nodes without a pod network.
pub struct NoRoutes;

impl Routes for NoRoutes {
    fn apply<'a>(
        &'a self,
        _: &'a DesiredRoutes,
    ) -> NetworkFuture<'a, Result<Option<String>, RoutesError>> {
        Box::pin(async { Ok(None) })
    }

    fn update<'a>(&'a self, _: &'a RouteChanges) -> NetworkFuture<'a, Result<bool, RoutesError>> {
        Box::pin(async { Ok(true) })
    }

    fn remove(&self) -> NetworkFuture<'_, Result<(), RoutesError>> {
        Box::pin(async { Ok(()) })
    }
}
