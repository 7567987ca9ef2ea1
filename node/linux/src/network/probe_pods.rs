//! Two network namespaces on the bridge, which stand for pods in the node's checks.
//!
//! They run no process, and only the agent's open files keep them, so they end with the agent.
use api::pod_range::Cidrs;
use std::fs::File;
use std::net::{IpAddr, TcpListener};
use std::os::fd::AsRawFd as _;
use std::path::PathBuf;

/// The port on which the server listens.
pub(crate) const PROBE_PORT: u16 = 7;

pub(crate) struct ProbePods {
    pub(crate) ranges: Cidrs,
    pub(crate) client: ProbePod,
    pub(crate) server: ProbePod,
    /// One for each address of the server. They do not block.
    pub(crate) listeners: Vec<TcpListener>,
}

pub(crate) struct ProbePod {
    /// The primary address.
    pub(crate) ip: IpAddr,
    /// The host's end of the veth pair.
    pub(super) link: String,
    pub(super) namespace: File,
}

impl ProbePod {
    /// A path of the network namespace, for as long as this value lives.
    pub(crate) fn namespace(&self) -> PathBuf {
        format!("/proc/self/fd/{}", self.namespace.as_raw_fd()).into()
    }
}
