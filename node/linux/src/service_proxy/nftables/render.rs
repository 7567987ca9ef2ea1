//! Renders Service ports as nftables rules. Pure. Text from objects must be parsed or sanitized
//! before it enters a rule, to prevent injection.
use super::ruleset::{Chain, Ruleset};
use crate::limits::{SERVICE_CHOICES_BY_RULE, SERVICE_NAME_SHOWN};
use crate::nft::{MARK, interval_set};
use crate::service_proxy::kernel::NodeNetwork;
use node::service_proxy::table::{Endpoint, ServicePort, TrafficPolicy};
use std::collections::BTreeMap;

pub(super) const SERVERS: &str = "servers";
pub(super) const NODE_PORTS: &str = "node_ports";
const CLUSTER_ADDRESSES: &str = "cluster_addresses";
const REFUSE: &str = "goto refuse";

#[must_use]
pub fn render(servers: &[ServicePort], node_network: &NodeNetwork) -> Ruleset {
    let mut ruleset = base_ruleset(node_network);
    let sources = add_source_sets(&mut ruleset, servers);
    let verdicts: Vec<_> = servers
        .iter()
        .map(|port| add_chains(&mut ruleset, port, node_network, sources.get(&*port.service)))
        .collect();
    // Cluster IPs come first, so that no Service can capture one by listing it as an external IP.
    for (service_port, verdict) in servers.iter().zip(&verdicts) {
        for ip in &service_port.cluster_addresses {
            ruleset.elements.insert((CLUSTER_ADDRESSES, ip.to_string()), String::new());
            add_address(&mut ruleset, service_port, ip.to_string(), &verdict.cluster);
        }
    }
    for (service_port, verdict) in servers.iter().zip(&verdicts) {
        service_port.balancer_addresses.iter().for_each(|ip| {
            add_address(&mut ruleset, service_port, ip.to_string(), &verdict.balancer)
        });
        if let Some(port) = service_port.node_port {
            let key = format!("{} . {port}", service_port.protocol.text());
            ruleset.elements.entry((NODE_PORTS, key)).or_insert_with(|| verdict.external.clone());
        }
    }
    for (service_port, verdict) in servers.iter().zip(&verdicts) {
        for ip in service_port.external_addresses.iter().map(ToString::to_string) {
            if !ruleset.elements.contains_key(&(CLUSTER_ADDRESSES, ip.clone())) {
                add_address(&mut ruleset, service_port, ip, &verdict.external);
            }
        }
    }
    ruleset
}

/// Moves the translation of destinations before the usual priority -100, which kube-proxy has.
pub(super) fn precede_others(ruleset: &mut Ruleset) {
    for (name, hook) in [
        ("prerouting", "type nat hook prerouting priority -101"),
        ("output", "type nat hook output priority -101"),
    ] {
        ruleset.chains.get_mut(name).expect("every ruleset has this chain").hook = Some(hook);
    }
}

/// Adds one set for the `loadBalancerSourceRanges` of each Service, and returns the names. A set is
/// named after its elements, so it never changes.
fn add_source_sets<'a>(
    ruleset: &mut Ruleset,
    servers: &'a [ServicePort],
) -> BTreeMap<&'a str, String> {
    let mut names = BTreeMap::new();
    for port in servers.iter().filter(|port| !port.balancer_addresses.is_empty()) {
        let Some(sources) = &port.sources else { continue };
        names.entry(port.service.as_str()).or_insert_with(|| {
            let set = interval_set(sources.iter().map(|(ip, length)| format!("{ip}/{length}")));
            let digest = node::image::digest_of(set.as_bytes());
            let name = format!("sources-{}", digest.trim_start_matches("sha256:"));
            ruleset.sets.insert(name.clone(), ("set", set));
            name
        });
    }
    names
}

fn add_address(ruleset: &mut Ruleset, service_port: &ServicePort, ip: String, verdict: &str) {
    let key = format!("{ip} . {} . {}", service_port.protocol.text(), service_port.port);
    ruleset.elements.entry((SERVERS, key)).or_insert_with(|| verdict.to_owned());
}

/// The chains and sets that exist without any Service.
fn base_ruleset(node_network: &NodeNetwork) -> Ruleset {
    let mut ruleset = Ruleset::default();
    for (name, kind, declaration) in [
        (SERVERS, "map", "type ipv4_addr . inet_proto . inet_service : verdict;"),
        (NODE_PORTS, "map", "type inet_proto . inet_service : verdict;"),
        (CLUSTER_ADDRESSES, "set", "type ipv4_addr;"),
    ] {
        ruleset.sets.insert(name.into(), (kind, declaration.into()));
    }
    let mut post = vec![
        // Clear the mark, because an encapsulated packet would inherit it.
        "meta mark and 0x4000 == 0x4000 meta mark set meta mark xor 0x4000 masquerade fully-random"
            .to_owned(),
    ];
    if !node_network.bridge_netfilter {
        let hidden = |range| {
            format!("ct status dnat ip saddr {range} ip daddr {range} masquerade fully-random")
        };
        post.extend(node_network.pod_ranges.iter().map(hidden));
    }
    let jump = vec!["jump dispatch".to_owned()];
    for (name, hook, rules) in [
        ("prerouting", Some("type nat hook prerouting priority dstnat"), jump.clone()),
        // The name `dstnat` is refused on this hook.
        ("output", Some("type nat hook output priority -100"), jump),
        ("postrouting", Some("type nat hook postrouting priority srcnat - 1"), post),
        ("dispatch", None, dispatch()),
        ("refuse", None, refuse()),
    ] {
        ruleset.chains.insert(name.into(), Chain { hook, rules });
    }
    ruleset
}

fn dispatch() -> Vec<String> {
    vec![
        format!("ip daddr . meta l4proto . th dport vmap @{SERVERS}"),
        format!("ip daddr @{CLUSTER_ADDRESSES} meta l4proto {{ tcp, udp, sctp }} {REFUSE}"),
        format!(
            "fib daddr type local ip daddr != 127.0.0.0/8 meta l4proto . th dport vmap \
             @{NODE_PORTS}"
        ),
    ]
}

fn refuse() -> Vec<String> {
    ["meta l4proto tcp reject with tcp reset", "reject with icmp type port-unreachable"]
        .map(str::to_owned)
        .to_vec()
}

/// The verdict for each type of destination address.
struct Verdicts {
    cluster: String,
    external: String,
    balancer: String,
}

fn add_chains(
    ruleset: &mut Ruleset,
    service_port: &ServicePort,
    node_network: &NodeNetwork,
    sources: Option<&String>,
) -> Verdicts {
    if service_port.endpoints.is_empty() {
        return Verdicts {
            cluster: REFUSE.into(),
            external: REFUSE.into(),
            balancer: REFUSE.into(),
        };
    }
    let name = name(service_port);
    let anywhere =
        add_balancing_chain(ruleset, service_port, "anywhere", &name, &service_port.endpoints);
    let here = if service_port.internal_policy == TrafficPolicy::Local
        || service_port.external_policy == TrafficPolicy::Local
    {
        add_balancing_chain(ruleset, service_port, "here", &name, &service_port.local_endpoints)
    } else {
        String::new()
    };
    let internal =
        if service_port.internal_policy == TrafficPolicy::Local { &here } else { &anywhere };
    let mut cluster = Vec::new();
    if !node_network.pod_ranges.is_empty() {
        // Avoid an anonymous set: see `random_choice`.
        let not_from_pods: String =
            node_network.pod_ranges.iter().map(|range| format!("ip saddr != {range} ")).collect();
        cluster.push(format!("{not_from_pods}{MARK}"));
    }
    cluster.push(internal.clone());
    let external = external(service_port, node_network, &anywhere, &here);
    let chain = |ruleset: &mut Ruleset, kind: &str, rules: Vec<String>| {
        let name = format!("{kind}-{name}");
        let verdict = format!("goto {name}");
        ruleset.chains.insert(name, Chain { hook: None, rules });
        verdict
    };
    let cluster = chain(ruleset, "cluster", cluster);
    let has_others =
        !service_port.balancer_addresses.is_empty() || !service_port.external_addresses.is_empty();
    if service_port.node_port.is_none() && !has_others {
        return Verdicts { cluster, external: String::new(), balancer: String::new() };
    }
    let external = chain(ruleset, "external", external);
    let balancer = match sources {
        Some(set) => {
            chain(ruleset, "balancer", vec![format!("ip saddr @{set} {external}"), "drop".into()])
        }
        None => external.clone(),
    };
    Verdicts { cluster, external, balancer }
}

/// Rules for external addresses. Pods and local processes reach all endpoints, whatever
/// `externalTrafficPolicy` says.
fn external(
    service_port: &ServicePort,
    node_network: &NodeNetwork,
    anywhere: &str,
    here: &str,
) -> Vec<String> {
    match service_port.external_policy {
        TrafficPolicy::Cluster => vec![MARK.to_owned(), anywhere.to_owned()],
        TrafficPolicy::Local => {
            let internal =
                node_network.pod_ranges.iter().map(|range| format!("ip saddr {range} {anywhere}"));
            let mut rules: Vec<String> = internal.collect();
            rules.push(format!("fib saddr type local {MARK} {anywhere}"));
            rules.push(here.to_owned());
            rules
        }
    }
}

/// Adds a chain that picks one of the endpoints, and returns the verdict that jumps to it.
fn add_balancing_chain(
    ruleset: &mut Ruleset,
    service_port: &ServicePort,
    kind: &str,
    name: &str,
    endpoints: &[Endpoint],
) -> String {
    if endpoints.is_empty() {
        return "drop".into();
    }
    let mut rules = Vec::new();
    let mut verdicts = Vec::new();
    for endpoint in endpoints {
        let (verdict, clients) = add_endpoint_chain(ruleset, service_port, name, *endpoint);
        rules.extend(clients.map(|clients| format!("ip saddr @{clients} {verdict}")));
        verdicts.push(verdict);
    }
    rules.extend(random_choice(&verdicts));
    let chain = format!("{kind}-{name}");
    let verdict = format!("goto {chain}");
    ruleset.chains.insert(chain, Chain { hook: None, rules });
    verdict
}

/// Picks a verdict uniformly at random. Few verdicts use rules instead of an anonymous map: the
/// kernel scans all maps to name a new one, which takes a minute for 10,000.
fn random_choice(verdicts: &[String]) -> Vec<String> {
    let count = verdicts.len();
    if count > SERVICE_CHOICES_BY_RULE {
        let elements: Vec<String> = verdicts
            .iter()
            .enumerate()
            .map(|(index, verdict)| format!("{index} : {verdict}"))
            .collect();
        return vec![format!("numgen random mod {count} vmap {{ {} }}", elements.join(", "))];
    }
    let rule = |(index, verdict): (usize, &String)| match count - index {
        1 => verdict.clone(),
        left => format!("numgen random mod {left} == 0 {verdict}"),
    };
    verdicts.iter().enumerate().map(rule).collect()
}

/// Adds the chain of one endpoint. Returns its verdict and its session affinity set.
fn add_endpoint_chain(
    ruleset: &mut Ruleset,
    service_port: &ServicePort,
    name: &str,
    endpoint: Endpoint,
) -> (String, Option<String>) {
    let Endpoint { ip, port } = endpoint;
    let chain = format!("to-{ip}-{port}-{name}");
    let mut rules = Vec::new();
    let clients = service_port.affinity.map(|seconds| {
        let set = format!("clients-{seconds}-{ip}-{port}-{name}");
        ruleset.sets.insert(
            set.clone(),
            ("set", format!("type ipv4_addr; flags dynamic,timeout; timeout {seconds}s;")),
        );
        // A separate rule, so that a full set does not block the client.
        rules.push(format!("update @{set} {{ ip saddr }}"));
        set
    });
    rules.push(format!("ip saddr {ip} {MARK}"));
    rules.push(format!("meta l4proto {} dnat to {ip}:{port}", service_port.protocol.text()));
    let verdict = format!("goto {chain}");
    ruleset.chains.insert(chain, Chain { hook: None, rules });
    (verdict, clients)
}

/// A unique chain suffix that is still readable in `nft list table`.
fn name(service_port: &ServicePort) -> String {
    let full = format!(
        "{}:{}:{}:{}",
        service_port.service,
        service_port.port_name,
        service_port.protocol.text(),
        service_port.port
    );
    let digest = node::image::digest_of(full.as_bytes());
    let shown = full.chars().take(SERVICE_NAME_SHOWN);
    let plain: String = shown
        .map(|c| if c.is_ascii_alphanumeric() || "-./".contains(c) { c } else { '_' })
        .collect();
    format!("{}-{plain}", digest.trim_start_matches("sha256:").get(..12).unwrap_or_default())
}

#[cfg(test)]
mod tests;
