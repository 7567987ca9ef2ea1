//! The configuration of the node's DNS server: zone, allowed clients and upstream servers. Pure.
use super::DnsInputs;
use super::zone::Zone;
use crate::service_objects::{DNS_SERVICE, ServiceObjects};
use api::pod_range::Cidr;
use api::typed::core_v1::{ConfigMap, Service};
use serde::{Deserialize, Serialize};
use serde_json::Value;
use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};

/// The standard DNS port.
pub const PORT: u16 = 53;

/// The complete configuration of the DNS server.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ServerConfig {
    /// The listen address: the gateway of the node's pod CIDR.
    pub address: IpAddr,
    /// The prefix length of the pod CIDR.
    pub length: u8,
    /// The runtime may assign pod addresses outside the pod CIDR.
    pub foreign_pods: bool,
    pub zone: Zone,
    #[serde(rename = "onward")]
    pub upstreams: Upstreams,
}

impl ServerConfig {
    /// Builds the configuration. It also returns a warning if the ConfigMap is invalid.
    #[must_use]
    pub fn new(inputs: &DnsInputs, range: Cidr, foreign_pods: bool) -> (Self, Option<String>) {
        let (mut upstreams, warnings) = Upstreams::read(inputs.settings.as_ref());
        upstreams.own = own_addresses(inputs, range.gateway());
        let zone = Zone::new(inputs);
        (
            Self {
                address: range.gateway(),
                length: range.length(),
                foreign_pods,
                zone,
                upstreams,
            },
            warnings,
        )
    }

    /// Returns whether this address is in the range of this node's pods.
    #[must_use]
    pub fn in_range(&self, address: IpAddr) -> bool {
        Cidr::around(self.address, self.length.max(1)).holds(address)
    }
}

/// Returns the addresses that reach this server: its listen address and the cluster IP of the DNS
/// Service.
fn own_addresses(inputs: &DnsInputs, address: IpAddr) -> Vec<IpAddr> {
    let service = inputs.services.get(DNS_SERVICE).map(ServiceObjects::decode_service);
    let ours = service.as_ref().map(Service::new).filter(|service| !has_selector(*service));
    let cluster_ip = ours.and_then(|service| service.spec().cluster_ip().parse().ok());
    [address].into_iter().chain(cluster_ip).collect()
}

/// Returns whether this is the cluster's DNS Service, `kube-system/kube-dns`.
#[must_use]
pub fn is_cluster_dns(service: Service<'_>) -> bool {
    service.metadata().namespace() == "kube-system" && service.metadata().name() == "kube-dns"
}

/// Returns whether the Service has a selector. If the DNS Service has one, its pods serve DNS
/// instead of the nodes.
#[must_use]
pub fn has_selector(service: Service<'_>) -> bool {
    !service.spec().selector().is_empty()
}

/// The upstream servers for names outside the cluster domain.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Upstreams {
    /// Servers by domain suffix.
    stubs: BTreeMap<String, Vec<SocketAddr>>,
    /// Servers for all other names. If empty, the host's servers are used.
    upstream: Vec<SocketAddr>,
    /// This server's own addresses, to which it never forwards.
    own: Vec<IpAddr>,
}

impl Upstreams {
    /// Parses `stubDomains` and `upstreamNameservers` (both JSON) of the ConfigMap
    /// `kube-system/kube-dns`. Invalid entries are skipped and returned as a warning.
    #[must_use]
    pub fn read(settings: Option<&Value>) -> (Self, Option<String>) {
        let mut warnings = Vec::new();
        let stubs = parse_setting(settings, "stubDomains", &mut warnings);
        let upstream = parse_setting(settings, "upstreamNameservers", &mut warnings);
        let mut upstreams = Self::default();
        for (domain, list) in stubs.as_ref().and_then(Value::as_object).into_iter().flatten() {
            let domain = domain.trim_matches('.').to_ascii_lowercase();
            upstreams.stubs.insert(domain, parse_servers(list, "stubDomains", &mut warnings));
        }
        if let Some(list) = &upstream {
            upstreams.upstream = parse_servers(list, "upstreamNameservers", &mut warnings);
        }
        if stubs.as_ref().is_some_and(|stubs| !stubs.is_object()) {
            warnings.push(
                "stubDomains must be an object of domains, each with a list of addresses".into(),
            );
        }
        let warnings = warnings.join("; ");
        (
            upstreams,
            (!warnings.is_empty())
                .then(|| format!("invalid ConfigMap kube-system/kube-dns: {warnings}")),
        )
    }

    /// Returns the servers of the longest matching stub domain, or else the default ones. `machine`
    /// lists the host's servers.
    #[must_use]
    pub fn servers(&self, name: &str, machine: &[SocketAddr]) -> Vec<SocketAddr> {
        let mut rest = Some(name);
        while let Some(domain) = rest {
            if let Some(servers) = self.stubs.get(domain) {
                return self.without_own(servers);
            }
            rest = domain.split_once('.').map(|(_, above)| above);
        }
        self.without_own(if self.upstream.is_empty() { machine } else { &self.upstream })
    }

    /// Returns the addresses that reach this server.
    pub fn own(&self) -> impl Iterator<Item = &IpAddr> {
        self.own.iter()
    }

    fn without_own(&self, servers: &[SocketAddr]) -> Vec<SocketAddr> {
        servers.iter().filter(|server| !self.own.contains(&server.ip())).copied().collect()
    }
}

/// Parses the JSON under the key `name` of the ConfigMap. Returns `None` if the key is missing or
/// empty, and also, with a warning, if its text is invalid.
fn parse_setting(
    settings: Option<&Value>,
    name: &str,
    warnings: &mut Vec<String>,
) -> Option<Value> {
    let text = ConfigMap::new(settings?).data().get(name).filter(|text| !text.trim().is_empty())?;
    serde_json::from_str(text)
        .map_err(|error| warnings.push(format!("{name} is not valid JSON: {error}")))
        .ok()
}

/// Parses a list of addresses with optional ports.
fn parse_servers(list: &Value, key: &str, warnings: &mut Vec<String>) -> Vec<SocketAddr> {
    let Some(list) = list.as_array() else {
        warnings.push(format!("{key}: {list} is not a list of addresses"));
        return Vec::new();
    };
    let mut found = Vec::new();
    for entry in list {
        match entry.as_str().and_then(server) {
            Some(address) => found.push(address),
            None => {
                warnings.push(format!("{key}: {entry} is not an IP address with an optional port"))
            }
        }
    }
    found
}

fn server(text: &str) -> Option<SocketAddr> {
    text.parse().ok().or_else(|| Some(SocketAddr::new(text.parse().ok()?, PORT)))
}

/// Returns the name servers in a machine's `resolv.conf`.
#[must_use]
pub fn parse_nameservers(text: &str) -> Vec<SocketAddr> {
    super::resolv_conf::parse(text).servers.iter().filter_map(|text| server(text)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    fn config(settings: Value) -> (ServerConfig, Option<String>) {
        let service = |name: &str, spec: Value| {
            json!({
                "metadata": {"namespace": "kube-system", "name": name},
                "spec": spec,
            })
        };
        let services = vec![
            service("kube-dns", json!({"clusterIP": "10.96.0.10"})),
            service("other", json!({"clusterIP": "10.96.0.11"})),
        ];
        let services = crate::service_objects::service_map(&services, &[]);
        let inputs = DnsInputs { services, settings: Some(settings), ..DnsInputs::default() };
        ServerConfig::new(&inputs, Cidr::parse("10.244.1.0/24").expect("a range"), false)
    }

    #[test]
    fn a_name_uses_the_servers_of_its_longest_stub_domain() {
        let stubs = json!({
            "corp.example": ["192.0.2.1", "192.0.2.2:5353"],
            "lab.corp.example.": ["192.0.2.3"],
            "loop": ["10.96.0.10", "10.244.1.1"],
        })
        .to_string();
        let (config, warnings) = config(json!({"data": {"stubDomains": stubs}}));
        assert_eq!(warnings, None);
        let machine = parse_nameservers(
            "# a\nnameserver 192.0.2.9\nsearch x\nnameserver ::1\nnameserver 10.244.1.1\n\
             nameserver\n",
        );
        let table = [
            ("example", "192.0.2.9:53 [::1]:53"),
            ("corp.example", "192.0.2.1:53 192.0.2.2:5353"),
            ("a.b.corp.example", "192.0.2.1:53 192.0.2.2:5353"),
            ("xcorp.example", "192.0.2.9:53 [::1]:53"),
            ("a.lab.corp.example", "192.0.2.3:53"),
            ("a.loop", ""),
        ];
        for (name, want) in table {
            let servers: Vec<String> = config
                .upstreams
                .servers(name, &machine)
                .iter()
                .map(SocketAddr::to_string)
                .collect();
            assert_eq!(servers.join(" "), want, "{name}");
        }
    }

    #[test]
    fn upstream_servers_replace_the_hosts_and_invalid_ones_are_reported() {
        let machine = parse_nameservers("nameserver 192.0.2.9");
        let (good, warnings) = config(json!({"data": {"upstreamNameservers": "[\"192.0.2.7\"]"}}));
        assert_eq!(
            (good.upstreams.servers("x", &machine), warnings),
            (parse_nameservers("nameserver 192.0.2.7"), None)
        );
        for (key, text, expected) in [
            ("upstreamNameservers", "192.0.2.7", "is not valid JSON"),
            ("upstreamNameservers", "[\"dns.example\"]", "\"dns.example\" is not an IP address"),
            ("stubDomains", "[]", "must be an object"),
            ("stubDomains", "{\"x\": 1}", "1 is not a list"),
        ] {
            let (bad, warnings) = config(json!({"data": {key: text}}));
            assert!(
                warnings.as_ref().is_some_and(|warnings| warnings.contains(expected)),
                "{text}: {warnings:?}"
            );
            assert_eq!(bad.upstreams.servers("y", &machine), machine);
        }
    }

    #[test]
    fn pod_addresses_are_recognized_by_the_pod_cidr() {
        let (config, _) = config(json!({}));
        let within = |text: &str| config.in_range(text.parse().expect("an address"));
        assert_eq!(
            ["10.244.1.1", "10.244.1.255", "10.244.2.1", "192.0.2.1"].map(within),
            [true, true, false, false]
        );
    }
}
