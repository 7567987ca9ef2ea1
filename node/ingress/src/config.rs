//! Everything that a proxy needs to serve: the routing table with its endpoints and certificates.
//! Pure.
use super::certificate::TlsCertificate;
use api::kinds::networking::ingress::route_table::{HostRoutes, find_backend};
use serde::{Deserialize, Serialize};
use std::borrow::Cow;
use std::collections::BTreeMap;
use std::net::SocketAddr;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ProxyConfig {
    pub routes: HostRoutes,
    /// The backends that have endpoints, by the name that routes use.
    pub backends: BTreeMap<String, BackendEndpoints>,
    /// The name of each host's certificate.
    pub tls: BTreeMap<String, String>,
    /// Valid certificates, by the namespace and name of their Secret.
    pub certificates: BTreeMap<String, TlsCertificate>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BackendEndpoints {
    /// Never empty.
    pub endpoints: Vec<SocketAddr>,
    /// Whether the endpoints expect HTTP/2 without TLS.
    pub http2: bool,
    /// The Service's cluster IP and port. A retry reaches the current pods there after all
    /// `endpoints` were replaced.
    pub cluster_address: Option<SocketAddr>,
}

/// The addresses on which a proxy listens.
#[derive(Clone, Copy, Debug)]
pub struct ListenAddresses {
    pub http: SocketAddr,
    pub https: SocketAddr,
}

/// Returns the backend for a `Host` header and a path without its query.
///
/// # Errors
/// The status code of the response: 400 for an invalid host or path, 404 without a route, 503
/// without endpoints.
pub fn route<'a, T>(
    routes: &HostRoutes,
    backends: &'a BTreeMap<String, T>,
    host: &str,
    path: &str,
) -> Result<&'a T, u16> {
    if !path.starts_with('/') || has_dot_segment(path) || host.contains('/') {
        return Err(400);
    }
    let mut host = Cow::Borrowed(host.split(':').next().unwrap_or(host).trim_end_matches('.'));
    if host.bytes().any(|byte| byte.is_ascii_uppercase()) {
        host.to_mut().make_ascii_lowercase();
    }
    backends.get(find_backend(routes, &host, path).ok_or(404_u16)?).ok_or(503)
}

/// An endpoint may resolve `/public/../admin` to a path that no Ingress exposes.
fn has_dot_segment(path: &str) -> bool {
    let check = |path: &str| path.split('/').any(|segment| matches!(segment, "." | ".."));
    if path.contains('%') {
        check(&path.to_ascii_lowercase().replace("%2e", ".").replace("%2f", "/"))
    } else {
        check(path)
    }
}
