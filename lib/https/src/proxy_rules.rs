//! Chooses a proxy by `HTTPS_PROXY`, `HTTP_PROXY` and `NO_PROXY` (Go: `httpproxy`).
//!
//! Operators write these variables for containerd and kubectl, so Go's rules hold and not curl's:
//! the upper-case name wins, `ALL_PROXY` has no effect, and loopback addresses have no proxy.
use crate::connection::{host_of, port_of};
use crate::proxy::Proxy;
use hyper::Uri;
use ipnet::IpNet;
use std::net::IpAddr;
use std::sync::{Arc, LazyLock};

/// The proxy for `server` by the variables of this process.
#[must_use]
pub fn proxy_from_env(server: &Uri) -> Option<Proxy> {
    ProxyRules::from_env().proxy_for(server).cloned()
}

#[derive(Default)]
pub(crate) struct ProxyRules {
    http: Option<Proxy>,
    https: Option<Proxy>,
    exceptions: Vec<Exception>,
}

/// One entry of `NO_PROXY`.
struct Exception {
    hosts: Hosts,
    /// `None` stands for all ports.
    port: Option<u16>,
}

enum Hosts {
    /// `*`.
    All,
    /// `10.0.0.0/8`, or one address. It matches no name, because no name is resolved.
    Network(IpNet),
    /// `corp.test`: that name, and those below it.
    Domain(String),
    /// `.corp.test` or `*.corp.test`: only the names below it.
    Below(String),
}

impl ProxyRules {
    /// The rules of this process. They are read once.
    pub(crate) fn from_env() -> Arc<Self> {
        static RULES: LazyLock<Arc<ProxyRules>> =
            LazyLock::new(|| Arc::new(ProxyRules::new(|name| std::env::var(name).ok())));
        RULES.clone()
    }

    /// `variable` returns the value of an environment variable.
    pub(crate) fn new(variable: impl Fn(&str) -> Option<String>) -> Self {
        let value = |name: &str| {
            let values = [variable(name), variable(&name.to_lowercase())];
            values.into_iter().flatten().find(|value| !value.is_empty())
        };
        let no_proxy = value("NO_PROXY").unwrap_or_default().to_lowercase();
        let [http, https] = ["HTTP_PROXY", "HTTPS_PROXY"].map(|name| parse(name, &value(name)?));
        Self { http, https, exceptions: no_proxy.split(',').filter_map(Exception::parse).collect() }
    }

    pub(crate) fn proxy_for(&self, server: &Uri) -> Option<&Proxy> {
        let proxy = match server.scheme_str()? {
            "http" => self.http.as_ref()?,
            "https" => self.https.as_ref()?,
            _ => return None,
        };
        let host = host_of(server).to_ascii_lowercase();
        if host == "localhost" || parse_address(&host).is_some_and(|ip| ip.is_loopback()) {
            return None;
        }
        let port = port_of(server);
        let is_excepted = self.exceptions.iter().any(|exception| exception.matches(&host, port));
        (!is_excepted).then_some(proxy)
    }
}

fn parse(variable: &str, url: &str) -> Option<Proxy> {
    // Go speaks HTTP to a proxy whose scheme it does not know.
    let proxy = Proxy::parse(url).or_else(|| Proxy::parse(url.split_once("://")?.1));
    if proxy.is_none() {
        // The value may contain a password.
        tracing::warn!(variable, "the proxy is no URL such as http://HOST:PORT, and is not used");
    }
    proxy
}

fn parse_address(host: &str) -> Option<IpAddr> {
    host.parse().ok().map(|address: IpAddr| address.to_canonical())
}

impl Exception {
    /// `None` for an empty or malformed entry, which Go ignores.
    fn parse(entry: &str) -> Option<Self> {
        let entry = entry.trim();
        if entry == "*" {
            return Some(Self { hosts: Hosts::All, port: None });
        }
        if let Ok(network) = entry.parse() {
            return Some(Self { hosts: Hosts::Network(network), port: None });
        }

        let (host, port) = split_port(entry).unwrap_or((entry, ""));
        let port = if port.is_empty() { None } else { Some(port.parse().ok()?) };
        let hosts = if let Some(address) = parse_address(host) {
            Hosts::Network(address.into())
        } else if let Some(domain) = host.strip_prefix("*.").or(host.strip_prefix('.')) {
            Hosts::Below(domain.into())
        } else if host.is_empty() {
            return None;
        } else {
            Hosts::Domain(host.into())
        };
        Some(Self { hosts, port })
    }

    fn matches(&self, host: &str, port: u16) -> bool {
        let address = parse_address(host);
        let is_below = |domain| host.strip_suffix(domain).is_some_and(|rest| rest.ends_with('.'));
        let has_host = match &self.hosts {
            Hosts::All => true,
            Hosts::Network(network) => address.is_some_and(|address| network.contains(&address)),
            Hosts::Domain(_) | Hosts::Below(_) if address.is_some() => false,
            Hosts::Domain(domain) => host == domain || is_below(domain),
            Hosts::Below(domain) => is_below(domain),
        };
        has_host && self.port.is_none_or(|own| own == port)
    }
}

/// Splits `HOST:PORT` or `[IPV6]:PORT`. `None` without a port, as for a bare IPv6 address.
fn split_port(entry: &str) -> Option<(&str, &str)> {
    match entry.strip_prefix('[') {
        Some(rest) => rest.split_once("]:"),
        None => entry.split_once(':').filter(|(_, port)| !port.contains(':')),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn proxy_for(variables: &[(&str, &str)], server: &str) -> Option<String> {
        let find = |name: &str| variables.iter().find(|(own, _)| *own == name);
        let rules = ProxyRules::new(|name| find(name).map(|(_, value)| (*value).into()));
        rules.proxy_for(&server.parse().expect("a URL")).map(Proxy::to_string)
    }

    #[test]
    fn no_proxy_has_the_forms_of_go() {
        // The value, the servers that are reached directly, and those that need the proxy.
        for (no_proxy, direct, proxied) in [
            ("", "localhost:5000 127.0.0.2 [::1] [::ffff:127.0.0.1]", "a.localhost a.test"),
            ("a.test, *", "b.test 10.0.0.1 [fd00::1]", ""),
            ("corp.test", "corp.test A.b.Corp.test:5000", "acorp.test corp.test.org"),
            (".corp.test", "a.corp.test", "corp.test"),
            ("*.CORP.test", "a.corp.test", "corp.test"),
            ("*corp.test,a.*,:443,,*:443", "", "acorp.test a.corp.test"),
            ("a.test:5000 , .b.test:443", "a.test:5000 c.b.test", "a.test c.b.test:5000"),
            ("10.1.2.3/16,fd00::/8", "10.1.0.1 [fd12::1]:5000", "10.2.0.1 [fe00::1] a.test"),
            ("10.0.0.1,10.0.0.2:5000", "10.0.0.1:1 10.0.0.2:5000", "10.0.0.2 10.0.0.11"),
            ("fd00:0::1,[fd00::2]:5000", "[fd00::1] [fd00::2]:5000", "[fd00::2]"),
            (".0.0.1,a.test;b.test,c.test d.test", "", "10.0.0.1 a.test c.test"),
        ] {
            let variables = [("HTTPS_PROXY", "p:1"), ("NO_PROXY", no_proxy)];
            for (servers, has_proxy) in [(direct, false), (proxied, true)] {
                for server in servers.split_whitespace() {
                    let proxy = proxy_for(&variables, &format!("https://{server}"));
                    assert_eq!(proxy.is_some(), has_proxy, "{no_proxy:?} {server}");
                }
            }
        }
    }

    #[test]
    fn the_variable_of_the_scheme_names_the_proxy_and_its_password_is_not_shown() {
        let cases: [(&[(&str, &str)], _); 10] = [
            (&[("HTTPS_PROXY", "a:1"), ("https_proxy", "b:1")], Some("http://a:1")),
            (&[("HTTPS_PROXY", ""), ("https_proxy", "HTTPS://b/")], Some("https://b:443")),
            (&[("HTTPS_PROXY", "a:1"), ("no_proxy", "*")], None),
            (&[("HTTP_PROXY", "a:1"), ("ALL_PROXY", "socks5://a")], None),
            (&[("HTTPS_PROXY", "socks5h://[fd00::1]")], Some("socks5h://[fd00::1]:1080")),
            (&[("HTTPS_PROXY", "user:secret@a:1")], Some("http://a:1")),
            (&[("HTTPS_PROXY", "http://user:1/se@cret@a")], Some("http://a:80")),
            (&[("HTTPS_PROXY", "tcp://a:1")], Some("http://a:1")),
            (&[("HTTPS_PROXY", "http://a:99999")], None),
            (&[("HTTPS_PROXY", "a b")], None),
        ];
        for (variables, expected) in cases {
            assert_eq!(
                proxy_for(variables, "https://a.test").as_deref(),
                expected,
                "{variables:?}"
            );
        }
    }
}
