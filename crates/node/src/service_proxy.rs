//! The Service proxy interface (kube-proxy's task): forwards cluster IPs and node ports to pods. An implementation
//! takes readiness from EndpointSlices, changes only its own rules, and never exposes a half-written state.
mod conntrack;
pub mod nftables;
pub mod table;
pub mod userspace;

use crate::network::address::Cidr;
use serde_json::Value;
use std::future::Future;
use std::pin::Pin;

pub type ProxyFuture<'a> = Pin<Box<dyn Future<Output = Result<(), String>> + Send + 'a>>;

/// Makes Services reachable on this node.
pub trait ServiceProxy: Send + Sync {
    /// Replaces all Services and endpoints. Idempotent. After an error the previous state stays in use, and the caller
    /// should retry.
    fn apply<'a>(&'a self, services: &'a [Value], slices: &'a [Value]) -> ProxyFuture<'a>;

    /// Restores rules that another program deleted, as a reload of the host's nftables rules does.
    fn restore(&self) -> ProxyFuture<'_> {
        Box::pin(async { Ok(()) })
    }

    /// Removes all Services. Idempotent.
    fn remove<'a>(&'a self) -> ProxyFuture<'a>;

    /// Sets the pod CIDRs of all agents on this host. Takes effect with the next `apply`.
    fn set_pod_ranges(&self, ranges: &[Cidr]);

    fn name(&self) -> &'static str;
}
