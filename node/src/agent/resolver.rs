//! Builds a pod's `resolv.conf`: name servers, search domains and options (kubelet: `network/dns`).
//! Pure.
use crate::dns::config::has_selector;
use crate::pod::spec::Pod;
use crate::runtime::Dns;
use api::pod_range::Cidr;
use api::typed::core_v1::Service;
use std::net::IpAddr;

/// The limits of C libraries for name servers, search domains and the search line (kubelet:
/// `MaxDNSNameservers`, `MaxDNSSearchPaths`, `MaxDNSSearchListChars`).
const SERVERS_MAX: usize = 3;
const SEARCHES_MAX: usize = 32;
const SEARCH_CHARACTERS_MAX: usize = 2_048;

/// Settings of the cluster and the host that apply to all pods on this node.
#[derive(Clone, Debug, Default)]
pub(crate) struct PodDefaults {
    pub(crate) domain: String,
    /// The address of the cluster's DNS server.
    pub(crate) dns: Option<String>,
    /// The host's resolver configuration.
    pub(crate) resolver: Dns,
    /// The host's memory, for the OOM score of Burstable pods.
    pub(crate) memory_bytes: u64,
    /// The limits for all pods together.
    pub(crate) node_limits: Option<crate::pod::resources::Limits>,
    pub(crate) containers: super::resource_settings::ContainerSettings,
}

/// Returns the DNS server for pods: the node's own, at the first address of its podCIDR. If the
/// Service `kube-system/kube-dns` has a selector, the operator runs another server, and pods use
/// the Service's address.
#[must_use]
pub(crate) fn server(service: Option<Service<'_>>, range: Option<Cidr>) -> Option<String> {
    let custom =
        service.filter(|service| has_selector(*service)).map(|service| service.spec().cluster_ip());
    let custom = custom.filter(|address| address.parse::<IpAddr>().is_ok()).map(str::to_owned);
    custom.or_else(|| range.map(|range| range.gateway().to_string()))
}

/// Returns the pod's resolver configuration by its `dnsPolicy`, and warnings for Events. Without a
/// cluster DNS server, pods get the host's.
#[must_use]
pub(crate) fn pod_dns(pod: &Pod, defaults: &PodDefaults) -> (Dns, Vec<String>) {
    let spec = &pod.spec;
    let by_cluster = match spec.dns_policy.as_str() {
        "Default" | "None" => false,
        "ClusterFirst" | "" => !spec.host_network,
        _ => true,
    };
    let mut dns = match (&defaults.dns, spec.dns_policy.as_str()) {
        (_, "None") => Dns::default(),
        (Some(server), _) if by_cluster => {
            let domain = &defaults.domain;
            let namespace = &pod.metadata.namespace;
            let mut searches =
                vec![format!("{namespace}.svc.{domain}"), format!("svc.{domain}"), domain.clone()];
            searches.extend(defaults.resolver.searches.clone());
            Dns { servers: vec![server.clone()], searches, options: vec!["ndots:5".into()] }
        }
        _ => host_dns(defaults, spec.host_network),
    };
    dns.servers.extend(spec.dns_config.nameservers.clone());
    dns.searches.extend(spec.dns_config.searches.clone());
    for option in &spec.dns_config.options {
        let text = option
            .value
            .as_ref()
            .filter(|value| !value.is_empty())
            .map_or_else(|| option.name.clone(), |value| format!("{}:{value}", option.name));
        dns.set_option(text);
    }
    let warnings = apply_limits(&mut dns);
    (dns, warnings)
}

/// Returns the host's configuration. Pods cannot reach a server on the host's loopback, so the
/// node's DNS server forwards to it.
fn host_dns(defaults: &PodDefaults, host_network: bool) -> Dns {
    let mut dns = defaults.resolver.clone();
    if let Some(own) = defaults.dns.as_ref()
        && !host_network
    {
        for server in &mut dns.servers {
            if server.parse::<IpAddr>().is_ok_and(|address| address.is_loopback()) {
                server.clone_from(own);
            }
        }
    }
    dns
}

/// Removes duplicates and entries beyond the limits. Returns a warning for each exceeded limit.
fn apply_limits(dns: &mut Dns) -> Vec<String> {
    for list in [&mut dns.servers, &mut dns.searches] {
        let mut unique = std::collections::BTreeSet::new();
        list.retain(|entry| unique.insert(entry.clone()));
    }
    let mut warnings = Vec::new();
    if dns.servers.len() > SERVERS_MAX {
        dns.servers.truncate(SERVERS_MAX);
        let line = dns.servers.join(" ");
        warnings.push(format!(
            "Nameserver limits were exceeded, some nameservers have been omitted, the applied \
             nameserver line is: {line}"
        ));
    }
    let mut length = 0;
    let fits = |(number, domain): &(usize, &String)| {
        length += domain.len() + usize::from(*number > 0);
        *number < SEARCHES_MAX && length <= SEARCH_CHARACTERS_MAX
    };
    let count = dns.searches.iter().enumerate().take_while(fits).count();
    if count < dns.searches.len() {
        dns.searches.truncate(count);
        let line = dns.searches.join(" ");
        warnings.push(format!(
            "Search Line limits were exceeded, some search paths have been omitted, the applied \
             search line is: {line}"
        ));
    }
    warnings
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::{Value, json};

    fn pod(mut spec: Value) -> Pod {
        spec["containers"] = json!([{"name": "c"}]);
        Pod::read(&json!({"metadata": {"name": "p", "namespace": "d", "uid": "u"}, "spec": spec}))
            .expect("a pod")
    }

    fn defaults() -> PodDefaults {
        let resolver = Dns {
            servers: vec!["9.9.9.9".into(), "127.0.0.53".into()],
            searches: vec!["lan".into()],
            options: vec![],
        };
        PodDefaults {
            domain: "cluster.local".into(),
            dns: Some("10.244.1.1".into()),
            resolver,
            ..PodDefaults::default()
        }
    }

    #[test]
    fn resolv_conf_follows_the_dns_policy() {
        let defaults = defaults();
        let servers = |spec| pod_dns(&pod(spec), &defaults).0.servers;
        assert_eq!(servers(json!({})), ["10.244.1.1"]);
        assert_eq!(servers(json!({"hostNetwork": true})), ["9.9.9.9", "127.0.0.53"]);
        assert_eq!(
            servers(json!({"hostNetwork": true, "dnsPolicy": "ClusterFirstWithHostNet"})),
            ["10.244.1.1"]
        );
        assert_eq!(servers(json!({"dnsPolicy": "Default"})), ["9.9.9.9", "10.244.1.1"]);
        assert_eq!(
            servers(json!({"dnsPolicy": "None", "dnsConfig": {"nameservers": ["1.1.1.1"]}})),
            ["1.1.1.1"]
        );
        let (made, warnings) = pod_dns(
            &pod(json!({
                "dnsConfig": {
                    "options": [{"name": "ndots", "value": "2"}],
                    "searches": ["lan"],
                }
            })),
            &defaults,
        );
        assert_eq!(made.options, ["ndots:2"]);
        assert_eq!(
            made.searches,
            ["d.svc.cluster.local", "svc.cluster.local", "cluster.local", "lan"]
        );
        assert_eq!(warnings, Vec::<String>::new());
    }

    #[test]
    fn entries_beyond_the_limits_are_dropped_with_a_warning() {
        let config = |servers: usize, searches: Vec<String>| {
            let servers: Vec<String> =
                (0..servers).map(|number| format!("192.0.2.{number}")).collect();
            pod_dns(
                &pod(json!({"dnsConfig": {"nameservers": servers, "searches": searches}})),
                &defaults(),
            )
        };
        let short =
            |count: usize| (0..count).map(|number| format!("s{number}")).collect::<Vec<_>>();
        let (made, warnings) = config(2, short(28));
        assert_eq!((made.servers.len(), made.searches.len(), warnings.len()), (3, 32, 0));
        let (made, warnings) = config(3, short(29));
        assert_eq!((made.servers.len(), made.searches.len()), (3, 32));
        assert!(
            warnings[0].ends_with("nameserver line is: 10.244.1.1 192.0.2.0 192.0.2.1")
                && warnings[1].contains(" s27"),
            "{warnings:?}"
        );
        let long: Vec<String> = (0..20).map(|number| format!("{number:0>200}")).collect();
        let (made, warnings) = config(0, long);
        assert!(
            made.searches.join(" ").len() <= 2_048
                && made.searches.len() == 13
                && warnings.len() == 1,
            "{warnings:?}"
        );
    }

    #[test]
    fn pods_use_a_custom_dns_server() {
        let service =
            |selector: Value| json!({"spec": {"clusterIP": "10.96.0.10", "selector": selector}});
        let range = Cidr::parse("10.244.1.0/24").ok();
        let custom = service(json!({"k8s-app": "coredns"}));
        assert_eq!(server(Some(Service::new(&custom)), range).as_deref(), Some("10.96.0.10"));
        for service in [None, Some(&service(json!(null))), Some(&service(json!({})))] {
            assert_eq!(server(service.map(Service::new), range).as_deref(), Some("10.244.1.1"));
            assert_eq!(server(service.map(Service::new), None), None);
        }
    }
}
