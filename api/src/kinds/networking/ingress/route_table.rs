//! The routing table that the Ingress controller writes and every ingress proxy serves. It names
//! Services and Secrets, and contains no endpoints or keys.
use core::net::SocketAddr;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// The namespace of the table's ConfigMap, and of the proxy's Deployment, Service and
/// ServiceAccount.
pub const PROXY_NAMESPACE: &str = "kube-system";
/// The name of those objects.
pub const PROXY_NAME: &str = "rutter-ingress";
/// The key of the ConfigMap that holds the table as JSON.
pub const TABLE_KEY: &str = "table.json";
/// The proxy's own port for HTTP. It is unusual, because a node without root shares its ports with
/// all pods.
pub const HTTP_PORT: u16 = 18_080;
/// The proxy's own port for HTTPS.
pub const HTTPS_PORT: u16 = 18_443;
/// Where the proxy's pod mounts the volume that holds its last configuration.
pub const STATE_DIR: &str = "/state";

/// The routes of each host, most specific first. A host is a name, `*.` and a domain, or empty for
/// all hosts.
pub type HostRoutes = BTreeMap<String, Vec<PathRoute>>;

/// The merged rules of all served Ingresses. Objects are named as `namespace/name`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct RouteTable {
    pub routes: HostRoutes,
    /// The Service ports that routes name. A route whose backend is missing here is answered with
    /// 503.
    pub backends: BTreeMap<String, ServiceBackend>,
    /// The Secret of each host. That of the empty host is the default certificate.
    pub tls: BTreeMap<String, String>,
    pub secrets: BTreeMap<String, TlsSecret>,
    /// The uid of each served Ingress.
    pub ingresses: BTreeMap<String, String>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PathRoute {
    /// Percent-encoded. A prefix has no trailing slash, so the prefix `/` is empty.
    pub path: String,
    pub exact: bool,
    /// A key of [`RouteTable::backends`].
    pub backend: String,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ServiceBackend {
    pub service: String,
    /// The name of the port in the Service's EndpointSlices.
    pub port: String,
    /// Whether the endpoints expect HTTP/2 without TLS, as gRPC servers do.
    pub http2: bool,
    /// The Service's cluster IP and port, if they lead to all of its endpoints.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub cluster_address: Option<SocketAddr>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TlsSecret {
    /// The Secret's `resourceVersion`, or `None` if it is missing. A proxy reads the Secret again
    /// when this changes.
    pub revision: Option<u64>,
    /// The oldest Ingress that names the Secret. It gets the Event about an invalid certificate.
    pub ingress: String,
}

impl PathRoute {
    fn matches(&self, path: &str) -> bool {
        path.strip_prefix(&self.path)
            .is_some_and(|rest| rest.is_empty() || !self.exact && rest.starts_with('/'))
    }
}

/// Returns the entries that apply to the lower-case `host`: its own, that of its wildcard, and that
/// of all hosts. A wildcard stands for one label.
pub fn for_host<'a, T>(
    entries: &'a BTreeMap<String, T>,
    host: &str,
) -> impl Iterator<Item = &'a T> {
    let wildcard = move || entries.get(&format!("*.{}", host.split_once('.')?.1));
    let others = std::iter::once_with(move || wildcard().into_iter().chain(entries.get("")));
    entries.get(host).into_iter().chain(others.flatten())
}

/// Returns the backend of the first route that matches. `host` is in lower case and has no port;
/// `path` has no query.
#[must_use]
pub fn find_backend<'a>(routes: &'a HostRoutes, host: &str, path: &str) -> Option<&'a str> {
    for_host(routes, host)
        .flatten()
        .find(|route| route.matches(path))
        .map(|route| route.backend.as_str())
}
