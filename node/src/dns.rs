//! Cluster DNS on this node: the interface through which pods resolve Services and other pods. It
//! must keep working while no member is reachable and while the agent restarts.
//!
//! After a failure, the Node's condition `DNSUnavailable` gives the reason. Another server can
//! reuse two pure functions: `Zone::new` builds the records, and `answer` in
//! `node/linux/src/dns/answer.rs` turns a query into a response.
pub mod config;
pub mod resolv_conf;
pub mod zone;

use crate::network::NetworkFuture;
use crate::network::nft::NftError;
use crate::service_objects::ServiceMap;
use crate::system_error::SystemError;
use api::pod_range::Cidr;
use serde_json::Value;
use std::io;
use std::net::IpAddr;
use std::path::PathBuf;

/// Why the DNS server does not have the current records, or cannot be removed.
#[derive(Debug, thiserror::Error)]
pub enum DnsError {
    /// `serving` says whether a running server has got the records all the same.
    #[error(
        "cannot save {path}: {source}; {}; free space on that disk or repair it",
        if *.serving { "names still resolve" } else { "the DNS server cannot start" }
    )]
    Save { path: PathBuf, source: io::Error, serving: bool },
    #[error("cannot start the DNS server: {stderr}")]
    Exited { stderr: String },
    #[error("cannot start the DNS server: it did not become ready in time{stderr}")]
    StartTimedOut { stderr: String },
    #[error("the DNS server does not respond: {0}")]
    NoResponse(#[source] io::Error),
    #[error(
        "port {port} of {address} is in use by another program, and DNS queries cannot be \
         redirected to another port: {source}"
    )]
    Redirect { port: u16, address: IpAddr, source: NftError },
    #[error("timed out waiting for the DNS server to exit")]
    ExitTimedOut,
    #[error(transparent)]
    System(#[from] SystemError),
}

/// The cluster objects and settings from which the DNS records are built.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct DnsInputs {
    /// The cluster's domain, such as `cluster.local`.
    pub domain: String,
    /// This node's pod CIDR. The DNS server listens on its gateway address.
    pub range: Option<Cidr>,
    pub services: ServiceMap,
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
    ) -> NetworkFuture<'a, Result<Option<String>, DnsError>>;

    /// Replaces the records of some Services. The result equals that of [`Self::apply`] with all
    /// Services. Call `apply` first, and again after an error and after a change of any other input
    /// or of the Service `kube-dns`.
    fn update<'a>(
        &'a self,
        changed: &'a ServiceMap,
    ) -> NetworkFuture<'a, Result<Option<String>, DnsError>>;

    /// Stops serving DNS. Idempotent.
    fn remove(&self) -> NetworkFuture<'_, Result<(), DnsError>>;
}

/// Serves no DNS. For nodes without a pod network.
pub struct NoDns;

impl ClusterDns for NoDns {
    fn apply<'a>(
        &'a self,
        _: &'a DnsInputs,
    ) -> NetworkFuture<'a, Result<Option<String>, DnsError>> {
        Box::pin(async { Ok(None) })
    }

    fn update<'a>(
        &'a self,
        _: &'a ServiceMap,
    ) -> NetworkFuture<'a, Result<Option<String>, DnsError>> {
        Box::pin(async { Ok(None) })
    }

    fn remove(&self) -> NetworkFuture<'_, Result<(), DnsError>> {
        Box::pin(async { Ok(()) })
    }
}
