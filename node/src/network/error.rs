//! The error of the pod network interface.
use super::cni::CniError;
use super::nft::NftError;
use crate::system_error::SystemError;
use api::pod_range::{Cidr, CidrError};

/// Why the pod network cannot be set up or changed.
#[derive(Debug, thiserror::Error)]
pub enum NetworkError {
    #[error(transparent)]
    InvalidPodCidr(#[from] CidrError),
    #[error("the node has no podCIDR yet")]
    NoPodCidr,
    #[error("no free pod IP in {range}")]
    NoFreeAddress { range: Cidr },
    #[error("network interface {name} not found")]
    LinkNotFound { name: String },
    #[error("the thread in the pod's network namespace died")]
    NamespaceThreadDied,
    #[error(
        "cannot check the source addresses of pods: {0}; if this kernel lacks nftables for \
         bridges, set pod-source-checks to \"off\" in the ConfigMap kube-system/parts"
    )]
    SourceChecks(#[source] NftError),
    #[error(
        "NetworkPolicies cannot filter the packets between pods: {0}; load the kernel module \
         br_netfilter, or set network-policy to \"off\" in the ConfigMap kube-system/parts"
    )]
    BridgeNetfilter(#[source] SystemError),
    #[error(transparent)]
    Cni(#[from] CniError),
    #[error(transparent)]
    Nft(#[from] NftError),
    #[error(transparent)]
    System(#[from] SystemError),
}
