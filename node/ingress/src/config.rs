//! Everything that a proxy needs to serve: the routing table with its endpoints and certificates.
//! Pure.
use super::certificate::TlsCertificate;
use api::kinds::networking::ingress::path;
use api::kinds::networking::ingress::route_table::{
    AddressRanges, HostFallbacks, HostRoutes, PathRoute, for_host,
};
use serde::{Deserialize, Serialize};
use std::borrow::Cow;
use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ProxyConfig {
    pub routes: HostRoutes,
    #[serde(default)]
    pub fallbacks: HostFallbacks,
    /// The clients that restricted routes admit, by the name that routes use.
    #[serde(default)]
    pub ranges: BTreeMap<String, AddressRanges>,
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

/// The addresses on which a proxy listens, and how many clients it accepts there.
#[derive(Clone, Copy, Debug)]
pub struct ListenAddresses {
    pub http: SocketAddr,
    pub https: SocketAddr,
    /// Open connections of clients. Their addresses share them.
    pub connections_max: u32,
}

/// The parts of a request that select its route.
#[derive(Clone, Copy, Debug)]
pub struct RouteRequest<'a> {
    /// The `Host` header.
    pub host: &'a str,
    /// As the client sent it, without the query.
    pub path: &'a str,
    pub client: IpAddr,
    pub tls: bool,
}

impl ProxyConfig {
    /// Returns the name of the backend for a request. It may have no endpoints.
    ///
    /// # Errors
    /// The status code of the response: 400 for an invalid or ambiguous host or path, 404 without a
    /// route, 308 for the redirect to HTTPS, 403 for a client that the route does not admit.
    pub fn route(&self, request: RouteRequest<'_>) -> Result<&str, u16> {
        let (host, _) = split_host(request.host).ok_or(400_u16)?;
        if !request.path.starts_with('/') || path::is_ambiguous(request.path) {
            return Err(400);
        }
        let mut host = Cow::Borrowed(host);
        if host.bytes().any(|byte| byte.is_ascii_uppercase()) {
            host.to_mut().make_ascii_lowercase();
        }

        let route = self.find_route(&host, &path::normalize(request.path))?;
        if route.redirect && !request.tls {
            return Err(308);
        }
        if let Some(restricted) = &route.restricted
            && !self.ranges.get(&restricted.ranges).is_some_and(|all| all.allows(request.client))
        {
            return Err(403);
        }
        Ok(route.destination())
    }

    /// Returns the name of the certificate for a lower-case server name, unless it is the generated
    /// one.
    #[must_use]
    pub fn certificate_name(&self, host: &str) -> Option<&String> {
        for_host(&self.tls, &self.fallbacks, host)
            .find(|name| self.certificates.contains_key(*name))
    }

    /// Refuses a path whose route depends on how the endpoint reads it.
    fn find_route(&self, host: &str, path: &str) -> Result<&PathRoute, u16> {
        let routes = || for_host(&self.routes, &self.fallbacks, host).flatten();
        let strict = routes().find(|route| route.matches(path));
        if let Some(lenient) = path::lenient(path)
            && let Some(other) = routes().find(|one| one.matches(path) || one.matches(&lenient))
            && !strict.is_some_and(|strict| strict.acts_like(other))
        {
            return Err(400);
        }
        strict.ok_or(404)
    }
}

/// Splits a `Host` header into the host, without a final dot, and the port. Returns `None` unless
/// it has a name or an IP address, and a numeric port or none.
pub(super) fn split_host(header: &str) -> Option<(&str, Option<&str>)> {
    let (host, port) = match header.rsplit_once(':') {
        Some((host, port)) if !header.ends_with(']') => (host, Some(port)),
        _ => (header, None),
    };
    let consists_of =
        |text: &str, is_valid: fn(u8) -> bool| !text.is_empty() && text.bytes().all(is_valid);
    let name = host.strip_suffix('.').unwrap_or(host);
    let is_host = match host.strip_prefix('[').and_then(|rest| rest.strip_suffix(']')) {
        Some(ip) => consists_of(ip, |byte| byte.is_ascii_hexdigit() || b":.".contains(&byte)),
        None => name.split('.').all(|label| {
            consists_of(label, |byte| byte.is_ascii_alphanumeric() || b"-_".contains(&byte))
        }),
    };
    let is_port = |port: &str| port.len() <= 5 && consists_of(port, |byte| byte.is_ascii_digit());
    (is_host && port.is_none_or(is_port)).then_some((name, port))
}
