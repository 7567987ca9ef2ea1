//! Cluster DNS on this node: the interface through which pods resolve Services and other pods. It
//! must keep working while no member is reachable and while the agent restarts.
pub mod config;
pub mod zone;

use crate::network::NetworkFuture;
use crate::network::address::Cidr;
use serde_json::Value;

/// The cluster objects and settings from which the DNS records are built.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct DnsInputs {
    /// `cluster.local`.
    pub domain: String,
    /// This node's pod CIDR. The DNS server listens on its gateway address.
    pub range: Option<Cidr>,
    pub services: Vec<Value>,
    pub slices: Vec<Value>,
    /// The ConfigMap `kube-system/kube-dns`, if there is one: stub domains and upstream servers.
    pub settings: Option<Value>,
}

/// Answers the DNS queries of pods.
pub trait ClusterDns: Send + Sync {
    /// Replaces all records. Idempotent. After an error either the previous or the new records are
    /// in use, and the caller should retry. Returns a warning if DNS works but is degraded, for
    /// example because another program uses port 53. Changes nothing while the node has no pod
    /// CIDR.
    fn apply<'a>(
        &'a self,
        inputs: &'a DnsInputs,
    ) -> NetworkFuture<'a, Result<Option<String>, String>>;

    /// Stops serving DNS. Idempotent.
    fn remove(&self) -> NetworkFuture<'_, Result<(), String>>;
}

/// Serves no DNS. For nodes without a pod network.
pub struct NoDns;

impl ClusterDns for NoDns {
    fn apply<'a>(&'a self, _: &'a DnsInputs) -> NetworkFuture<'a, Result<Option<String>, String>> {
        Box::pin(async { Ok(None) })
    }

    fn remove(&self) -> NetworkFuture<'_, Result<(), String>> {
        Box::pin(async { Ok(()) })
    }
}
