//! Why an agent cannot be opened or purged. Each text tells the operator what to fix.
use crate::runtime::handler::HandlerError;
use api::format::shell::Command;
use link::error::LinkError;
use model::ip_family::{IpFamilies, IpFamily};
use node::dns::DnsError;
use node::image::ImageError;
use node::network::routes::RoutesError;
use node::runtime::RuntimeError;
use node::service_proxy::ServiceProxyError;
use node::state_file::StateFileError;
use node::system_error::SystemError;
use node::volume::{DriverError, VolumeError};
use std::path::PathBuf;

const HOW_TO_JOIN: &str =
    "give --join and --token-file (make a token with `rutter token --role node`)";

/// Why an agent cannot be opened or purged.
#[derive(Debug, thiserror::Error)]
pub enum AgentError {
    #[error("{dir} is in use by another agent: stop that one, or choose another --dir")]
    DirectoryInUse { dir: PathBuf },
    #[error("{dir} is the directory of node {owner}, not of {node}; choose another --dir")]
    OtherNode { dir: PathBuf, owner: String, node: String },
    #[error(
        "{dir} is the directory of a node of cluster {cluster}, but the token belongs to another \
         cluster; choose another --dir"
    )]
    OtherCluster { dir: PathBuf, cluster: String },
    #[error("{dir} has not joined a cluster; {HOW_TO_JOIN}")]
    NotJoined { dir: PathBuf },
    /// The node's identity cannot be read, or no member has issued one.
    #[error(transparent)]
    Firewall(#[from] crate::firewall::FirewallError),
    #[error(transparent)]
    Identity(Box<dyn std::error::Error + Send + Sync>),

    #[error(
        "--registry and --private-registry have no effect on a CRI runtime: name mirrors in \
         the runtime's own configuration"
    )]
    RegistryWithCri,
    #[error("{0} has no effect on a CRI runtime: remove the flag")]
    FlagWithCri(&'static str),
    #[error("--system-reserved and --kube-reserved exceed this machine's {0}: lower them")]
    Overreserved(&'static str),
    #[error(
        "--seccomp-default and --pod-max-pids cannot restrict plain processes: run as root with \
         --runtime oci, or remove them"
    )]
    RestrictionWithoutContainers,
    #[error("{socket}: {source}; check that the runtime listens on this socket")]
    CriUnreachable { socket: PathBuf, source: RuntimeError },
    #[error(
        "cannot run containers: {0}; run as the machine's root, or choose --runtime process, which \
         gives every pod the rights of this user"
    )]
    ContainersDenied(crate::privileges::Denial),
    #[error(
        "earlier pods still run as plain processes: remove them with `{}`, and start again",
        Command::new("rutter purge --dir").path(.dir)
    )]
    ProcessesStillRun { dir: PathBuf },
    #[error(
        "--runtime-handler needs root and --runtime oci; a CRI runtime has handlers in its own \
         configuration"
    )]
    HandlerWithoutOci,
    #[error(
        "--network cni needs root and --runtime oci; a CRI runtime executes CNI plug-ins itself"
    )]
    CniWithoutOci,
    #[error("without root and containers, --services can only be userspace")]
    ProxyWithoutPodNetwork,
    #[error(
        "{dir} was used with --network {network}; keep that, or remove the node's pods first with \
         `{}`",
        Command::new("rutter purge --dir").path(.dir)
    )]
    OtherNetwork { dir: PathBuf, network: &'static str },
    #[error("--node-ip {0}: no interface of this machine has this address, or it is link-local")]
    NodeIpNotLocal(std::net::IpAddr),
    #[error("{flag} takes at most one address of each IP family of the cluster ({families})")]
    AddressFamilies { flag: &'static str, families: IpFamilies },
    #[error(
        "the cluster has {0}, but this machine has no {0} address that other machines can reach; \
         give it one, or name it with --node-ip"
    )]
    NoAddress(IpFamily),
    #[error("{0} works only with IPv4, but the cluster has IPv6; start the node without this flag")]
    OnlyIpv4(String),
    #[error(transparent)]
    Handler(#[from] HandlerError),
    #[error(transparent)]
    RemovePods(node::agent::RemoveError),

    #[error(transparent)]
    Link(#[from] LinkError),
    #[error(transparent)]
    Runtime(#[from] RuntimeError),
    #[error(transparent)]
    Image(#[from] ImageError),
    #[error(transparent)]
    Volume(#[from] VolumeError),
    #[error(transparent)]
    Driver(#[from] DriverError),
    #[error(transparent)]
    Routes(#[from] RoutesError),
    #[error(transparent)]
    ServiceProxy(#[from] ServiceProxyError),
    #[error(transparent)]
    Dns(#[from] DnsError),
    #[error(transparent)]
    StateFile(#[from] StateFileError),
    #[error(transparent)]
    System(#[from] SystemError),
}
