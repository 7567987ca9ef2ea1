//! The ingress proxy interface, and the program `rutter ingress` that feeds it from the API. The
//! program runs in an ordinary pod, not in the agent: a process that the internet can reach must
//! not be root on the node.
//!
//! The program watches the routing table and the EndpointSlices, reads the Secrets, and configures
//! a proxy, which sends requests straight to pods.
//!
//! To add a proxy that has a configuration file and a reload signal, copy `external/haproxy.rs`.
//! For any other, implement `IngressProxy`. Add its name to `program.rs`,
//! `controllers/src/ingress/proxy.rs` and `api/src/parts.rs`, and a test to
//! `node/ingress/tests/proxies.rs`. That runs the contract, and the checks of headers, bodies,
//! WebSocket, gRPC and stopping.
#![cfg_attr(not(test), warn(clippy::let_underscore_must_use, clippy::unused_result_ok))]
mod api_client;
pub mod certificate;
pub mod config;
pub mod embedded;
mod error;
pub mod external;
mod forwarded;
mod limits;
pub mod program;
mod requests;
pub mod store;
pub mod sync;

pub use error::ProxyError;
pub use requests::RequestCounts;

use certificate::TlsCertificate;
use config::ProxyConfig;
use futures::future::BoxFuture;
use std::collections::BTreeMap;

/// An HTTP reverse proxy. It starts to listen with its first configuration.
pub trait IngressProxy: Send + Sync {
    /// Replaces the configuration without failing a request. After an error the previous one stays
    /// in use, and the caller should retry.
    fn apply<'a>(&'a self, config: &'a ProxyConfig) -> BoxFuture<'a, Result<(), ProxyError>>;

    /// Returns the reason why this proxy cannot serve a well-formed certificate, if there is one. A
    /// rejected certificate is never passed to `apply`, where it would block all other changes. An
    /// error means that the check did not run.
    fn rejection<'a>(
        &'a self,
        _certificate: &'a TlsCertificate,
    ) -> BoxFuture<'a, Result<Option<String>, ProxyError>> {
        Box::pin(async { Ok(None) })
    }

    /// Returns, by the backend's name, the requests since the last call. Backends without requests
    /// are left out. HAProxy and NGINX count none.
    fn take_request_counts(&self) -> BTreeMap<String, RequestCounts> {
        BTreeMap::new()
    }

    /// Stops listening, and completes when the requests in flight have ended.
    fn stop(&self) -> BoxFuture<'_, ()>;

    /// Completes with the reason if the proxy exits.
    fn exited(&self) -> BoxFuture<'_, ProxyError> {
        Box::pin(std::future::pending())
    }
}
