//! Registry endpoints: mirrors, and plain HTTP where it is configured. Pure.
use std::str::FromStr;

/// One endpoint of a registry, from `--registry HOST=URL`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RegistryEndpoint {
    /// The registry as images name it: `docker.io`.
    pub registry: String,
    /// Scheme, host and port.
    pub origin: String,
    /// The mirror's path prefix for repositories, with a trailing slash, or empty.
    project: String,
    /// The operator has named it, so it may send the node to any URL.
    pub(super) is_configured: bool,
}

impl FromStr for RegistryEndpoint {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let wrong = || {
            format!(
                "invalid registry endpoint {text:?}: use HOST=URL, such as \
                 docker.io=https://mirror.example/project"
            )
        };
        let (registry, url) =
            text.split_once('=').filter(|(registry, _)| !registry.is_empty()).ok_or_else(wrong)?;
        let (scheme, rest) = url.split_once("://").ok_or_else(wrong)?;
        let (host, project) = rest.split_once('/').unwrap_or((rest, ""));
        let project = project.trim_matches('/');
        let hosts = [registry, host];
        let fine = |host: &str| {
            !host.is_empty()
                && host.bytes().all(|b| b.is_ascii_alphanumeric() || b".:-[]".contains(&b))
        };
        if !matches!(scheme, "http" | "https")
            || !hosts.into_iter().all(fine)
            || project.contains(['?', '#', ' '])
        {
            return Err(wrong());
        }
        let project = if project.is_empty() { String::new() } else { format!("{project}/") };
        Ok(Self {
            registry: registry.into(),
            origin: format!("{scheme}://{host}"),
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
    /// The endpoints of `registry` in the order in which they are tried: those in `settings`, then
    /// the registry itself unless `settings` has it. The registry itself uses HTTPS, or plain HTTP
    /// on loopback.
    #[must_use]
    pub fn of(registry: &str, settings: &[Self]) -> Vec<Self> {
        let mut found: Vec<Self> =
            settings.iter().filter(|endpoint| endpoint.registry == registry).cloned().collect();
        let address = if registry == "docker.io" { "registry-1.docker.io" } else { registry };
        let own = |endpoint: &Self| {
            endpoint.origin.split_once("://").is_some_and(|(_, host)| host == address)
        };
        if !found.iter().any(own) {
            let host = address.rsplit_once(':').map_or(address, |(host, _)| host);
            let here = host == "localhost"
                || host == "[::1]"
                || host.parse::<std::net::Ipv4Addr>().is_ok_and(|ip| ip.is_loopback());
            let origin = format!("{}://{address}", if here { "http" } else { "https" });
            found.push(Self {
                registry: registry.into(),
                origin,
                project: String::new(),
                is_configured: false,
            });
        }
        found
    }

    /// The repository's path at this endpoint.
    #[must_use]
    pub fn repository(&self, path: &str) -> String {
        format!("{}{path}", self.project)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn mirrors_come_before_the_registry_itself() {
        let settings = [
            "docker.io=https://mirror.corp/hub/",
            "docker.io=http://10.0.0.7:5000",
            "reg.corp=http://reg.corp",
        ];
        let settings = settings.map(|text| text.parse::<RegistryEndpoint>().expect("an address"));
        let addresses = |registry| -> Vec<String> {
            let found = RegistryEndpoint::of(registry, &settings);
            found.iter().map(|one| format!("{} {}", one.origin, one.repository("a/b"))).collect()
        };
        assert_eq!(
            addresses("docker.io"),
            [
                "https://mirror.corp hub/a/b",
                "http://10.0.0.7:5000 a/b",
                "https://registry-1.docker.io a/b"
            ]
        );
        assert_eq!(
            addresses("reg.corp"),
            ["http://reg.corp a/b"],
            "plain HTTP if it is configured"
        );
        assert_eq!(addresses("127.0.0.2:5000"), ["http://127.0.0.2:5000 a/b"]);
        assert_eq!(
            addresses("127.example.com"),
            ["https://127.example.com a/b"],
            "a host name is not a loopback address"
        );
        assert_eq!(addresses("quay.io"), ["https://quay.io a/b"]);
        assert_eq!(addresses("localhost:5000"), ["http://localhost:5000 a/b"]);
        assert_eq!(
            settings[0].to_string().parse().as_ref(),
            Ok(&settings[0]),
            "the displayed text parses to the same endpoint"
        );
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
        ] {
            assert!(text.parse::<RegistryEndpoint>().is_err(), "{text}");
        }
    }
}
