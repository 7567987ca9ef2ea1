//! Describes an external proxy, and prepares a configuration for it. Pure.
//!
//! No text of a user reaches a configuration file as it is: backends and certificates are numbered,
//! and hosts and paths become regular expressions in which all punctuation is a hexadecimal escape.
use crate::certificate::TlsCertificate;
use crate::config::{BackendEndpoints, ListenAddresses, ProxyConfig};
use api::kinds::networking::ingress::path::decode;
use api::kinds::networking::ingress::route_table::{
    AddressRanges, HostFallbacks, PathRoute, for_host,
};
use nix::sys::signal::Signal;
use std::collections::{BTreeMap, BTreeSet};

pub(super) const CONFIG_FILE: &str = "proxy.conf";
/// A request for this host gets the version of the configuration. No Ingress can name it, because
/// of the underscore.
pub(super) const VERSION_HOST: &str = "configuration_version";
/// Matches the request targets that `path::is_ambiguous` refuses, and those with a fragment. It
/// must be applied without regard to case.
pub(super) const AMBIGUOUS_TARGET: &str = concat!(
    r"^[^?]*((/|\x5c|%2f|%5c)([.]|%2e){1,2}([/;?\x5c]|%2f|%3b|%5c|$)",
    r"|%(?![0-9a-f]{2})|%00|\x23|/;[^/?]*+/|/[^/;?]*+;[^/?]*?(\x5c|%2f|%5c))"
);
/// Matches the `Host` headers that `split_host` accepts. It must be applied without regard to case.
pub(super) const VALID_HOST: &str =
    r"^([a-z0-9_-]+([.][a-z0-9_-]+)*[.]?|\[[0-9a-f:.]+\])(:[0-9]{1,5})?$";
/// Matches the decoded paths that have a lenient form.
pub(super) const LENIENT_PATH: &str = r"[;\x5c]";
/// The code of a host that uses the routes of its wildcard (`w`) and those for all hosts (`a`).
pub(super) const ANY_FALLBACK: &str = "wa";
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
    /// Regular expressions over a host, each with the code of its fallback. The first match wins.
    pub(super) fallbacks: Vec<(String, String)>,
    /// The first match wins.
    pub(super) routes: Vec<RenderedRoute>,
    pub(super) ranges: Vec<(String, &'a AddressRanges)>,
    /// The name of a backend starts with `h2` if its endpoints expect HTTP/2.
    pub(super) backends: Vec<(String, &'a BackendEndpoints)>,
    /// Valid host names, each with its certificate file. The key is in the same path with `.key`
    /// appended.
    pub(super) tls: Vec<(&'a str, String)>,
    pub(super) default_certificate: String,
    certificates: Vec<(String, &'a TlsCertificate)>,
}

pub(super) struct RenderedRoute {
    /// A regular expression over the fallback code, the host and the decoded path.
    pub(super) strict: String,
    /// The same for the lenient form of the path. A request is refused if the routes that it gets
    /// in both ways differ.
    pub(super) lenient: String,
    pub(super) backend: String,
    /// The name of the address ranges that it admits.
    pub(super) ranges: Option<String>,
    pub(super) redirect: bool,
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
        let ranges = number(&config.ranges, |number, _| format!("r{number}"));
        let mut routes = Vec::new();
        for (host, route) in hosts
            .into_iter()
            .flat_map(|(host, routes)| routes.iter().map(move |route| (host, route)))
        {
            let (strict, lenient) = route_patterns(host, route);
            let admitted = route.restricted.as_ref().map(|one| ranges.get(&*one.ranges));
            let backend = match (admitted, backends.get(route.destination())) {
                (Some(None), _) | (_, None) => UNAVAILABLE.to_owned(),
                (_, Some((name, _))) => name.clone(),
            };
            let ranges = admitted.flatten().map(|(name, _)| name.clone());
            routes.push(RenderedRoute {
                strict,
                lenient,
                backend,
                ranges,
                redirect: route.redirect,
            });
        }

        let files = number(&config.certificates, |number, _| format!("{version}/{number}.pem"));
        let generated = format!("{version}/generated.pem");
        // A host without a certificate needs an entry if it must not get that of another namespace.
        let unrestricted = HostFallbacks::new();
        let named: BTreeSet<_> = config.tls.keys().chain(config.fallbacks.keys()).collect();
        let named = named.into_iter().filter(|host| {
            is_host_name(host) && for_host(&config.tls, &unrestricted, host).next().is_some()
        });
        let file =
            |host: &str| config.certificate_name(host).map_or(&generated, |name| &files[&**name].0);
        let tls = named.map(|host| (host.as_str(), file(host).clone())).collect();
        let default =
            config.tls.get("").and_then(|name| config.certificates.get(name)).unwrap_or(fallback);
        let default_certificate = format!("{version}/default.pem");
        let own = [(default_certificate.clone(), default), (generated, fallback)];
        let certificates = files.into_values().chain(own).collect();
        Self {
            listen,
            version,
            fallbacks: fallback_codes(&config.fallbacks),
            routes,
            ranges: ranges.into_values().collect(),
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
) -> BTreeMap<&str, (String, &T)> {
    values
        .iter()
        .enumerate()
        .map(|(number, (key, value))| (key.as_str(), (name(number, value), value)))
        .collect()
}

fn fallback_codes(fallbacks: &HostFallbacks) -> Vec<(String, String)> {
    // Wildcards sort before names.
    let codes = fallbacks.iter().rev().map(|(host, fallback)| {
        let code =
            [if fallback.wildcard { 'w' } else { '_' }, if fallback.all { 'a' } else { '_' }];
        (format!("^{}[.]?$", host_pattern(host)), String::from_iter(code))
    });
    codes.collect()
}

/// Returns the strict and the lenient pattern of a route.
fn route_patterns(host: &str, route: &PathRoute) -> (String, String) {
    let code = match host.chars().next() {
        None => ".a",
        Some('*') => "w.",
        Some(_) => "..",
    };
    let start = format!("^{code}{}[.]?", host_pattern(host));
    let path = decode(&route.path);
    let segments = Vec::from_iter(path.split(|byte| *byte == b'/').map(escape));
    let end = if route.exact { r"\z" } else { r"(?:/|\z)" };
    let strict = format!("{start}{}{end}", segments.join("/+"));
    if path.is_empty() || path.contains(&b';') || path.contains(&b'\\') {
        return (strict.clone(), strict);
    }

    // The separator is defined once, because NGINX limits the length of a pattern. The first one
    // also ends the host.
    let separator = r"(?(DEFINE)(?<s>(?:;[^/\x5c]*+)?[/\x5c]++))";
    let end = if route.exact { r"(?:;[^/\x5c]*+)?\z" } else { r"(?:[/;\x5c]|\z)" };
    (strict, format!("{start}(?=/){}{end}{separator}", segments.join("(?&s)")))
}

fn is_host_name(host: &str) -> bool {
    api::validation::names::subdomain(host.strip_prefix("*.").unwrap_or(host)).is_empty()
}

pub(super) fn host_pattern(host: &str) -> String {
    match host.strip_prefix('*') {
        Some(domain) => format!("[^./]+{}", escape(domain.as_bytes())),
        None if host.is_empty() => "[^/]*".into(),
        None => escape(host.as_bytes()),
    }
}

fn escape(text: &[u8]) -> String {
    let escape = |byte: u8| {
        if byte.is_ascii_alphanumeric() {
            char::from(byte).into()
        } else {
            format!("\\x{byte:02x}")
        }
    };
    text.iter().copied().map(escape).collect()
}
