//! Describes an external proxy, and prepares a configuration for it. Pure.
//!
//! No text of a user reaches a configuration file as it is: backends and certificates are numbered,
//! and hosts and paths become regular expressions in which all punctuation is a hexadecimal escape.
use crate::certificate::TlsCertificate;
use crate::config::{BackendEndpoints, ListenAddresses, ProxyConfig};
use nix::sys::signal::Signal;
use std::collections::BTreeMap;

pub(super) const CONFIG_FILE: &str = "proxy.conf";
/// A request for this host gets the version of the configuration. No Ingress can name it, because
/// of the underscore.
pub(super) const VERSION_HOST: &str = "configuration_version";
/// Matches a request target with a segment `.` or `..`. It must be applied without regard to case.
pub(super) const DOT_SEGMENT: &str = "^[^?]*(/|%2f)([.]|%2e){1,2}(/|%2f|[?#]|$)";
/// The backend of routes without endpoints.
pub(super) const UNAVAILABLE: &str = "unavailable";

/// How to configure and control a program. The name of the configuration file follows its
/// arguments.
pub struct ProxyProgram {
    pub(super) name: &'static str,
    /// The arguments that check a configuration.
    pub(super) check: &'static [&'static str],
    /// Marks the line of the check's output that explains a failure.
    pub(super) error_tag: &'static str,
    /// The arguments that run the program in the foreground.
    pub(super) run: &'static [&'static str],
    pub(super) reload: Signal,
    /// Ends the program after its requests in flight.
    pub(super) stop: Signal,
    /// Returns the configuration file, and the paths and contents of further files.
    pub(super) render: fn(&RenderInput<'_>) -> (String, Vec<(String, String)>),
}

pub(super) struct RenderInput<'a> {
    pub(super) listen: ListenAddresses,
    /// The version of the configuration, and the directory for its files.
    pub(super) version: &'a str,
    /// Regular expressions over host and request target, each with its backend. The first match
    /// wins.
    pub(super) routes: Vec<(String, String)>,
    /// The name of a backend starts with `h2` if its endpoints expect HTTP/2.
    pub(super) backends: Vec<(String, &'a BackendEndpoints)>,
    /// Valid host names, each with its certificate file. The key is in the same path with `.key`
    /// appended.
    pub(super) tls: Vec<(&'a str, String)>,
    pub(super) default_certificate: String,
    certificates: Vec<(String, &'a TlsCertificate)>,
}

impl<'a> RenderInput<'a> {
    pub(super) fn new(
        config: &'a ProxyConfig,
        fallback: &'a TlsCertificate,
        listen: ListenAddresses,
        version: &'a str,
    ) -> Self {
        let backends = number(&config.backends, |number, backend| {
            format!("h{}_{number}", 1 + u8::from(backend.http2))
        });
        let mut hosts: Vec<_> = config.routes.iter().collect();
        hosts.sort_by_key(|(host, _)| (host.is_empty(), host.starts_with('*')));
        let mut routes = Vec::new();
        for (host, route) in hosts
            .into_iter()
            .flat_map(|(host, routes)| routes.iter().map(move |route| (host, route)))
        {
            let next = if route.exact { "?" } else { "/?" };
            let pattern =
                format!("^{}[.]*{}(?:[{next}]|$)", host_pattern(host), escape(&route.path));
            routes.push((
                pattern,
                backends.get(&route.backend).map_or(UNAVAILABLE, |(name, _)| name).to_owned(),
            ));
        }
        let files = number(&config.certificates, |number, _| format!("{version}/{number}.pem"));
        let named = config.tls.iter().filter(|(host, _)| is_host_name(host));
        let tls = named
            .filter_map(|(host, name)| Some((host.as_str(), files.get(name)?.0.clone())))
            .collect();
        let default =
            config.tls.get("").and_then(|name| config.certificates.get(name)).unwrap_or(fallback);
        let default_certificate = format!("{version}/default.pem");
        let certificates =
            files.into_values().chain([(default_certificate.clone(), default)]).collect();
        Self {
            listen,
            version,
            routes,
            backends: backends.into_values().collect(),
            tls,
            default_certificate,
            certificates,
        }
    }

    /// Returns the paths and contents of all certificates and keys.
    pub(super) fn certificate_files(&self) -> Vec<(String, String)> {
        let files = self.certificates.iter();
        files
            .flat_map(|(file, pair)| {
                [(file.clone(), pair.chain.clone()), (format!("{file}.key"), pair.key.clone())]
            })
            .collect()
    }
}

/// Gives each value a name that is derived from its position.
fn number<T>(
    values: &BTreeMap<String, T>,
    name: impl Fn(usize, &T) -> String,
) -> BTreeMap<&String, (String, &T)> {
    values
        .iter()
        .enumerate()
        .map(|(number, (key, value))| (key, (name(number, value), value)))
        .collect()
}

fn is_host_name(host: &str) -> bool {
    api::validation::names::subdomain(host.strip_prefix("*.").unwrap_or(host)).is_empty()
}

pub(super) fn host_pattern(host: &str) -> String {
    match host.strip_prefix('*') {
        Some(domain) => format!("[^./]+{}", escape(domain)),
        None if host.is_empty() => "[^/]*".into(),
        None => escape(host),
    }
}

fn escape(text: &str) -> String {
    let escape = |byte: u8| {
        if byte.is_ascii_alphanumeric() {
            char::from(byte).into()
        } else {
            format!("\\x{byte:02x}")
        }
    };
    text.bytes().map(escape).collect()
}
