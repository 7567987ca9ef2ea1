//! The pod network interface, which gives each pod of a node a network namespace and an IP address.
pub mod checks;
pub mod cni;
pub(crate) mod conditions;
pub(crate) mod error;
pub mod nft;
pub mod plan;
pub mod policy;
pub mod routes;

pub use error::NetworkError;

use crate::runtime::SandboxSpec;
use std::future::Future;
use std::path::PathBuf;
use std::pin::Pin;

/// The label that names the Service of an EndpointSlice.
pub(crate) const SERVICE_NAME_LABEL: &str = "kubernetes.io/service-name";
/// The UDP port of the tunnel between nodes. flannel uses the same.
pub const VXLAN_PORT: u16 = 8472;

pub type NetworkFuture<'a, T> = Pin<Box<dyn Future<Output = T> + Send + 'a>>;

/// The network namespace and addresses of a pod.
#[derive(Clone, Debug)]
pub struct Attachment {
    pub netns: PathBuf,
    pub ips: Vec<String>,
}

/// Connects pods to the node's network.
pub trait PodNetwork: Send + Sync {
    /// Sets the node's pod CIDRs: one of each IP family of the cluster, separated by a comma.
    ///
    /// # Errors
    /// If one is invalid or too small for a pod.
    fn set_pod_cidr(&self, cidr: &str) -> Result<(), NetworkError>;
    /// Returns whether every address that `attach` gives is in the podCIDR.
    fn uses_pod_cidr(&self) -> bool {
        false
    }
    /// Returns whether pods get the limits of their bandwidth annotations. May block.
    fn limits_bandwidth(&self) -> bool {
        false
    }
    /// Returns why no pod can be attached. The node is then not Ready. May block.
    fn problem(&self) -> Option<String> {
        None
    }
    /// Gives the sandbox `id` a network namespace with an address: `spec.address` if that is free.
    /// After an error, `detach` cleans up.
    fn attach<'a>(
        &'a self,
        id: &'a str,
        spec: &'a SandboxSpec,
    ) -> NetworkFuture<'a, Result<Attachment, NetworkError>>;
    /// Undoes `attach`. Idempotent. After an error the sandbox may still have its address, and the
    /// caller must retry.
    fn detach<'a>(&'a self, id: &'a str) -> NetworkFuture<'a, Result<(), NetworkError>>;
    /// Returns whether the source checks cover every pod and packet. NetworkPolicies rely on them.
    fn can_check_sources(&self) -> bool {
        false
    }
    /// Sets whether a pod can send only with its own addresses, which is the default. Takes effect
    /// with the next `restore`.
    fn set_source_checks(&self, _enabled: bool) {}
    /// Restores rules that another program deleted, as a reload of the host's nftables rules does.
    fn restore(&self) -> NetworkFuture<'_, Result<(), NetworkError>> {
        Box::pin(async { Ok(()) })
    }
    /// Removes all namespaces, links and rules.
    fn purge(&self) -> NetworkFuture<'_, ()>;
}
