//! Registry endpoints: mirrors, and plain HTTP where it is configured. Pure.
use std::str::FromStr;

/// Where the OCI distribution specification puts the API.
const API_ROOT: &str = "v2/";

/// One endpoint of a registry, from `--registry HOST=URL` or from `registries.yaml`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RegistryEndpoint {
    /// The registry as images name it: `docker.io`.
    pub registry: String,
    /// Scheme, host and port.
    pub origin: String,
    /// The path of the API, with a slash only at its end.
    root: String,
    /// The mirror's path prefix for repositories, with a trailing slash, or empty.
    project: String,
    /// The operator has named it, so it may send the node to any URL.
    pub(super) is_configured: bool,
}

impl FromStr for RegistryEndpoint {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let wrong = || {
            "invalid registry endpoint: use HOST=URL, such as \
             docker.io=https://mirror.example/project; credentials belong in the file of \
             --private-registry"
                .to_owned()
        };
        let (registry, url) =
            text.split_once('=').filter(|(registry, _)| !registry.is_empty()).ok_or_else(wrong)?;
        let (scheme, rest) = url.split_once("://").ok_or_else(wrong)?;
        let (host, project) = rest.split_once('/').unwrap_or((rest, ""));
        let project = project.trim_matches('/');
        let hosts = [registry, host];
        if !matches!(scheme, "http" | "https")
            || !hosts.into_iter().all(is_host)
            || project.contains(['?', '#', ' ', '@'])
        {
            return Err(wrong());
        }
        let project = if project.is_empty() { String::new() } else { format!("{project}/") };
        Ok(Self {
            registry: registry.into(),
            origin: format!("{scheme}://{host}"),
            root: API_ROOT.into(),
            project,
            is_configured: true,
        })
    }
}

impl std::fmt::Display for RegistryEndpoint {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}={}/{}", self.registry, self.origin, self.project)
    }
}

impl RegistryEndpoint {
    /// The registry itself. It uses HTTPS, or plain HTTP on loopback.
    pub(super) fn default_of(registry: &str) -> Self {
        let host = server_of(registry);
        let scheme = if is_loopback(host) { "http" } else { "https" };
        Self {
            registry: registry.into(),
            origin: format!("{scheme}://{host}"),
            root: API_ROOT.into(),
            project: String::new(),
            is_configured: false,
        }
    }

    /// Parses an `endpoint` of `registries.yaml`. Unlike with `--registry`, the scheme is optional,
    /// and a path replaces `/v2`. `registry` may be a wildcard.
    pub(super) fn of_mirror(registry: &str, url: &str) -> Option<Self> {
        let (scheme, rest) = match url.split_once("://") {
            Some((scheme, rest)) => (Some(scheme), rest),
            None => (None, url),
        };
        let (host, path) = rest.split_once('/').unwrap_or((rest, ""));
        let is_plain = is_loopback(host) && split_port(host).1.is_some_and(|port| port != 443);
        let scheme = scheme.unwrap_or(if is_plain { "http" } else { "https" });
        // A password with a slash would otherwise pass for a port and a path.
        if !matches!(scheme, "http" | "https")
            || !is_host(host)
            || path.contains(['?', '#', ' ', '@'])
        {
            return None;
        }

        let path = format!("{}/", path.trim_matches('/'));
        let (root, project) = match path.strip_prefix(API_ROOT) {
            Some(project) => (API_ROOT, project),
            None if path == "/" => (API_ROOT, ""),
            None => (path.as_str(), ""),
        };
        Some(Self {
            registry: registry.into(),
            origin: format!("{scheme}://{}", server_of(host)),
            root: root.into(),
            project: project.into(),
            is_configured: true,
        })
    }

    /// The server's name, with its port if the URL has one.
    pub(super) fn host(&self) -> &str {
        self.origin.split_once("://").expect("an origin has a scheme").1
    }

    /// Whether the endpoint is on another server than its registry.
    pub(super) fn is_mirror(&self) -> bool {
        self.host() != server_of(&self.registry)
    }

    /// The repository's name at this endpoint.
    pub(super) fn repository(&self, path: &str) -> String {
        format!("{}{path}", self.project)
    }

    /// The URL below which a repository has its manifests and blobs.
    pub(super) fn url(&self, path: &str) -> String {
        format!("{}/{}{}", self.origin, self.root, self.repository(path))
    }
}

/// The server of a registry. Only Docker Hub has another name in images than its server.
pub(super) fn server_of(registry: &str) -> &str {
    match registry {
        "docker.io" | "index.docker.io" => "registry-1.docker.io",
        other => other,
    }
}

/// Whether `url` begins with `https://`.
pub(super) fn has_tls(url: &str) -> bool {
    url.split_once("://").is_some_and(|(scheme, _)| scheme.eq_ignore_ascii_case("https"))
}

/// Whether `text` is a name or an address, with an optional port.
pub(super) fn is_host(text: &str) -> bool {
    let name = split_port(text).0;
    if let Some(address) = name.strip_prefix('[').and_then(|rest| rest.strip_suffix(']')) {
        return address.parse::<std::net::Ipv6Addr>().is_ok();
    }
    !name.is_empty()
        && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b".-".contains(&byte))
}

fn split_port(host: &str) -> (&str, Option<u16>) {
    match host.rsplit_once(':').map(|(name, port)| (name, port.parse())) {
        Some((name, Ok(port))) => (name, Some(port)),
        _ => (host, None),
    }
}

fn is_loopback(host: &str) -> bool {
    let name = split_port(host).0.trim_matches(['[', ']']);
    name == "localhost" || name.parse::<std::net::IpAddr>().is_ok_and(|ip| ip.is_loopback())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_text_of_a_registry_endpoint_parses_to_the_same_endpoint() {
        let endpoint: RegistryEndpoint = "docker.io=https://m.corp/hub/".parse().expect("parses");
        assert_eq!(endpoint.to_string().parse(), Ok(endpoint));
        assert!("[fd00::1]=http://[fd00::2]:5000".parse::<RegistryEndpoint>().is_ok());
    }

    #[test]
    fn an_invalid_registry_endpoint_is_rejected() {
        for text in [
            "",
            "docker.io",
            "=https://a",
            "docker.io=mirror",
            "docker.io=ftp://a",
            "docker.io=https://",
            "a b=https://c",
            "a=https://b:port",
            "a=https://b:99999",
            "a=https://user:1/password@b",
        ] {
            assert!(text.parse::<RegistryEndpoint>().is_err(), "{text}");
        }
    }
}
