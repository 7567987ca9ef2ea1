//! The routing table that the Ingress controller writes and every ingress proxy serves. It names
//! Services and Secrets, and contains no endpoints or keys.
use crate::pod_range::Cidr;
use core::fmt;
use core::net::{IpAddr, SocketAddr};
use model::ip_family::{IpFamilies, IpFamily};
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
/// Where it mounts the volume for all files with private keys, which is in memory by default.
pub const KEYS_DIR: &str = "/keys";
/// The environment variable that makes the proxy listen on IPv6 too.
pub const IPV6_VARIABLE: &str = "INGRESS_LISTENS_ON_IPV6";

/// The resource that records the namespace that owns each host. Kubernetes has no such kind, so
/// clients cannot see it.
pub const HOST_CLAIMS: &str = "ingresshosts.rutter.dev";
/// The version of tables whose hosts have owners, and whose routes may be restricted.
pub const TABLE_VERSION: u32 = 1;

/// The routes of each host, most specific first. A host is a name, `*.` and a domain, or empty for
/// all hosts.
pub type HostRoutes = BTreeMap<String, Vec<PathRoute>>;

/// The hosts and wildcards that do not use all less specific entries, because those belong to
/// other namespaces. A host that is not listed follows its wildcard.
pub type HostFallbacks = BTreeMap<String, Fallback>;

/// The merged rules of all served Ingresses. Objects are named as `namespace/name`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct RouteTable {
    /// [`TABLE_VERSION`], or 0 if an earlier version of Rutter wrote the table.
    pub version: u32,
    pub routes: HostRoutes,
    pub fallbacks: HostFallbacks,
    /// The clients that each restricted Ingress admits.
    pub ranges: BTreeMap<String, AddressRanges>,
    /// The Service ports that routes name. A route whose backend is missing here is answered with
    /// 503.
    pub backends: BTreeMap<String, ServiceBackend>,
    /// The Secret of each host. That of the empty host is the default certificate.
    pub tls: BTreeMap<String, String>,
    pub secrets: BTreeMap<String, TlsSecret>,
    /// The uid of each served Ingress.
    pub ingresses: BTreeMap<String, String>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PathRoute {
    /// In the form of [`super::path::normalize`]. A prefix has no trailing slash, so the prefix `/`
    /// is empty.
    pub path: String,
    pub exact: bool,
    /// A key of [`RouteTable::backends`]. It is empty if the route is closed or restricted.
    pub backend: String,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub restricted: Option<RestrictedBackend>,
    /// Whether a request without TLS is redirected to HTTPS.
    #[serde(default, skip_serializing_if = "core::ops::Not::not")]
    pub redirect: bool,
}

/// A backend for some clients. It is apart from [`PathRoute::backend`], so that a proxy of an
/// earlier version answers 503 instead of admitting every client.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RestrictedBackend {
    /// A key of [`RouteTable::backends`].
    pub backend: String,
    /// A key of [`RouteTable::ranges`].
    pub ranges: String,
}

/// The clients that are in one of the allowed ranges and in none of the denied ones.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct AddressRanges {
    pub allowed: Vec<AddressRange>,
    pub denied: Vec<AddressRange>,
}

/// The first address of a network, and the length of its prefix.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct AddressRange(IpAddr, u8);

/// The less specific routes and certificates that also apply to a host.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Fallback {
    /// Those of its wildcard.
    pub wildcard: bool,
    /// Those without a host.
    pub all: bool,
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
    /// Whether requests go to the IPv6 endpoints, because that is the first family of the Service.
    #[serde(default, skip_serializing_if = "core::ops::Not::not")]
    pub ipv6: bool,
    /// The oldest Ingress that names the backend. It gets the Events about failed requests. Earlier
    /// versions neither write nor read this field.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ingress: Option<String>,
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
    /// Whether the route applies to a normalized path.
    #[must_use]
    pub fn matches(&self, path: &str) -> bool {
        path.strip_prefix(&self.path)
            .is_some_and(|rest| rest.is_empty() || !self.exact && rest.starts_with('/'))
    }

    /// Returns the backend that admitted clients reach.
    #[must_use]
    pub fn destination(&self) -> &str {
        self.restricted.as_ref().map_or(&self.backend, |restricted| &restricted.backend)
    }

    /// Whether both routes do the same with a request.
    #[must_use]
    pub fn acts_like(&self, other: &Self) -> bool {
        (&self.backend, &self.restricted, self.redirect)
            == (&other.backend, &other.restricted, other.redirect)
    }
}

impl RouteTable {
    /// Leaves out the IPv6 ranges and backends if the cluster lacks that family. HAProxy would
    /// match IPv4 clients against a range such as `::/0`.
    pub fn keep_families(&mut self, families: IpFamilies) {
        if families.has_ipv6() {
            return;
        }
        for AddressRanges { allowed, denied } in self.ranges.values_mut() {
            allowed.retain(|range| range.0.is_ipv4());
            denied.retain(|range| range.0.is_ipv4());
        }
        for backend in self.backends.values_mut() {
            backend.ipv6 = false;
        }
    }
}

impl AddressRanges {
    /// Whether a client with this address is admitted.
    #[must_use]
    pub fn allows(&self, client: IpAddr) -> bool {
        let client = client.to_canonical();
        let contains = |range: &AddressRange| AddressRange::new(client, range.1) == *range;
        self.allowed.iter().any(contains) && !self.denied.iter().any(contains)
    }
}

impl AddressRange {
    /// All IPv4 addresses.
    pub const ALL: Self = Self(IpFamily::Ipv4.unspecified(), 0);
    pub const ALL_IPV6: Self = Self(IpFamily::Ipv6.unspecified(), 0);

    /// Returns the network of `address` whose prefix has this many bits.
    #[must_use]
    pub fn new(address: IpAddr, bits: u8) -> Self {
        Self(Cidr::around(address, bits).network(), bits)
    }
}

impl fmt::Display for AddressRange {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.0, self.1)
    }
}

impl Fallback {
    /// The fallback of a host that the table does not list.
    pub const ANY: Self = Self { wildcard: true, all: true };
}

/// Returns the wildcard that covers a host. It stands for one label, and covers itself.
#[must_use]
pub fn wildcard_of(host: &str) -> Option<String> {
    Some(format!("*.{}", host.split_once('.')?.1))
}

/// Returns the entries that apply to the lower-case `host`: its own, that of its wildcard, and that
/// of all hosts.
pub fn for_host<'a, T>(
    entries: &'a BTreeMap<String, T>,
    fallbacks: &'a HostFallbacks,
    host: &str,
) -> impl Iterator<Item = &'a T> {
    let others = std::iter::once_with(move || {
        let wildcard = wildcard_of(host);
        let fallback = fallbacks.get(host).or_else(|| fallbacks.get(wildcard.as_ref()?));
        let fallback = fallback.unwrap_or(&Fallback::ANY);
        let names = [wildcard.filter(|_| fallback.wildcard), fallback.all.then(String::new)];
        names.into_iter().filter_map(|name| entries.get(&name?))
    });
    entries.get(host).into_iter().chain(others.flatten())
}
