//! Renders Service ports as nftables rules. Pure. Text from objects must be parsed or sanitized
//! before it enters a rule, to prevent injection.
//!
//! `nft` reads all chains before each transaction. So a cluster IP has no chain of its own: all
//! ports with the same number of endpoints share a chain and a map. Only session affinity and
//! addresses for external clients need chains.
use super::ruleset::{Chain, Ruleset};
use super::shared::{SharedPart, source_set};
use crate::limits::{SERVICE_CHOICES_BY_RULE, SERVICE_NAME_SHOWN};
use crate::network::private_address;
use crate::nft::{self, MARK};
use crate::service_proxy::kernel::NodeNetwork;
use model::ip_family::IpFamily;
use node::service_proxy::table::{Endpoint, PortTable, ServicePort, TrafficPolicy};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;
use std::net::{IpAddr, SocketAddr};

/// The verdict maps for cluster IPs, for external and load balancer addresses, and for node ports.
pub(super) const SERVERS: &str = "servers";
pub(super) const EXTERNAL_SERVERS: &str = "external_servers";
pub(super) const NODE_PORTS: &str = "node_ports";
const CLUSTER_ADDRESSES: &str = "cluster_addresses";
const HAIRPINS: &str = "hairpins";
const REFUSE: &str = "goto refuse";
/// The key of `SERVERS` and `EXTERNAL_SERVERS`, after the keyword of the family.
const DESTINATION: &str = "daddr . meta l4proto . th dport";

/// The rules of some Services, together with those that exist without any.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct ServiceRules {
    pub(super) ruleset: Ruleset,
    /// The elements of the shared maps: the endpoints for each key of `SERVERS`.
    choices: BTreeMap<String, Vec<Endpoint>>,
}

impl ServiceRules {
    /// The transaction that replaces the whole table.
    pub(super) fn replace_script(&self, table: &str) -> String {
        let mut text = self.ruleset.replace_script(table);
        self.write_choices(&Self::default(), ChoiceCommand::Add, table, &mut text);
        text
    }

    /// The transaction from `before` to these rules.
    pub(super) fn diff_script(&self, before: &Self, table: &str) -> String {
        let mut text = String::new();
        before.write_choices(self, ChoiceCommand::Delete, table, &mut text);
        text += &self.ruleset.diff_script(&before.ruleset, table);
        self.write_choices(before, ChoiceCommand::Add, table, &mut text);
        text
    }

    /// Writes a command for each of the choices that `other` lacks.
    fn write_choices(&self, other: &Self, command: ChoiceCommand, table: &str, text: &mut String) {
        let family = nft::keyword(self.ruleset.family);
        let verb = if command == ChoiceCommand::Add { "add" } else { "delete" };
        for (key, endpoints) in &self.choices {
            if other.choices.get(key) == Some(endpoints) {
                continue;
            }
            write!(text, "{verb} element {family} {table} endpoints-{} {{", endpoints.len())
                .expect("a String accepts every write");
            for (index, Endpoint { ip, port }) in endpoints.iter().enumerate() {
                write!(text, "{} {key} . {index}", if index == 0 { "" } else { "," })
                    .expect("a String accepts every write");
                if command == ChoiceCommand::Add {
                    write!(text, " : {ip} . {port}").expect("a String accepts every write");
                }
            }
            text.push_str(" }\n");
        }
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum ChoiceCommand {
    Add,
    Delete,
}

/// If several Services claim a destination, the first by name gets it, but a load balancer address
/// comes before an external IP.
pub(super) fn render(
    table: &PortTable,
    shared: &BTreeSet<SharedPart>,
    node_network: &NodeNetwork,
) -> ServiceRules {
    let mut rules = ServiceRules { ruleset: base_ruleset(node_network), choices: BTreeMap::new() };
    for part in shared {
        add_shared_part(&mut rules.ruleset, part);
    }

    let mut external_ips = Vec::new();
    for ports in table.values() {
        let sources = source_set(ports).map(|set| source_set_name(&set));
        for port in ports {
            add_cluster_addresses(&mut rules, port);
            let ruleset = &mut rules.ruleset;
            let Some(verdicts) = add_external_chains(ruleset, port, node_network, sources.as_ref())
            else {
                continue;
            };
            for ip in &port.balancer_addresses {
                let key = (EXTERNAL_SERVERS, destination(port, *ip));
                ruleset.elements.entry(key).or_insert_with(|| verdicts.balancer.clone());
            }
            if let Some(number) = port.node_port {
                let key = (NODE_PORTS, format!("{} . {number}", port.protocol.text()));
                ruleset.elements.entry(key).or_insert_with(|| verdicts.external.clone());
            }
            let keys = port.external_addresses.iter().map(|ip| destination(port, *ip));
            external_ips.extend(keys.map(|key| (key, verdicts.external.clone())));
        }
    }
    for (key, verdict) in external_ips {
        rules.ruleset.elements.entry((EXTERNAL_SERVERS, key)).or_insert(verdict);
    }
    rules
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

fn add_shared_part(ruleset: &mut Ruleset, part: &SharedPart) {
    let family = nft::keyword(ruleset.family);
    match part {
        SharedPart::ClusterAddress(ip) => {
            ruleset.elements.insert((CLUSTER_ADDRESSES, ip.to_string()), String::new());
        }
        SharedPart::Hairpin(ip) => {
            ruleset.elements.insert((HAIRPINS, format!("{ip} . {ip}")), String::new());
        }
        SharedPart::Sources(set) => {
            ruleset.sets.insert(source_set_name(set), ("set", set.clone()));
        }
        // The chain must never change: nft 1.0.6 refuses a new rule for an existing map of this
        // type.
        SharedPart::Chooser(count) => {
            let key = format!("{family} {DESTINATION} . numgen random mod {count}");
            let declaration = format!("typeof {key} : {family} daddr . th dport;");
            ruleset.sets.insert(format!("endpoints-{count}"), ("map", declaration));
            let rules = vec![
                format!(
                    "meta l4proto {{ tcp, udp, sctp }} dnat {family} to {key} map \
                     @endpoints-{count}"
                ),
                // A transaction has moved the port meanwhile. The client repeats the packet.
                "drop".into(),
            ];
            ruleset.chains.insert(format!("choose-{count}"), Chain { hook: None, rules });
        }
    }
}

/// A set is named after its elements, so it never changes.
fn source_set_name(declaration: &str) -> String {
    let digest = node::image::digest_of(declaration.as_bytes());
    format!("sources-{}", digest.trim_start_matches("sha256:"))
}

fn destination(port: &ServicePort, ip: IpAddr) -> String {
    format!("{ip} . {} . {}", port.protocol.text(), port.port)
}

fn add_cluster_addresses(rules: &mut ServiceRules, port: &ServicePort) {
    let endpoints = port.endpoints_for(port.internal_policy);
    let is_shared = !endpoints.is_empty() && port.affinity.is_none();
    let verdict = if port.endpoints.is_empty() {
        REFUSE.into()
    } else if is_shared {
        format!("goto choose-{}", endpoints.len())
    } else {
        add_balancing_chain(&mut rules.ruleset, port, port.internal_policy)
    };
    for ip in &port.cluster_addresses {
        let key = (SERVERS, destination(port, *ip));
        if !rules.ruleset.elements.contains_key(&key) {
            if is_shared {
                rules.choices.insert(key.1.clone(), endpoints.to_vec());
            }
            rules.ruleset.elements.insert(key, verdict.clone());
        }
    }
}

/// The chains and sets that exist without any Service.
fn base_ruleset(node_network: &NodeNetwork) -> Ruleset {
    let family = nft::keyword(node_network.family);
    let address = nft::address_type(node_network.family);
    let mut ruleset = Ruleset { family: node_network.family, ..Ruleset::default() };
    for (name, kind, declaration) in [
        (SERVERS, "map", format!("type {address} . inet_proto . inet_service : verdict;")),
        (EXTERNAL_SERVERS, "map", format!("type {address} . inet_proto . inet_service : verdict;")),
        (HAIRPINS, "set", format!("type {address} . {address};")),
        (NODE_PORTS, "map", "type inet_proto . inet_service : verdict;".into()),
        (CLUSTER_ADDRESSES, "set", format!("type {address};")),
    ] {
        ruleset.sets.insert(name.into(), (kind, declaration));
    }
    let mut post = vec![
        // Clear the mark, because an encapsulated packet would inherit it.
        "meta mark and 0x4000 == 0x4000 meta mark set meta mark xor 0x4000 masquerade fully-random"
            .to_owned(),
        format!(
            "ct status dnat {family} saddr . {family} daddr @{HAIRPINS} masquerade fully-random"
        ),
    ];
    if !node_network.bridge_netfilter {
        let hidden = |range| {
            format!(
                "ct status dnat {family} saddr {range} {family} daddr {range} masquerade \
                 fully-random"
            )
        };
        post.extend(node_network.pod_ranges.iter().map(hidden));
    }
    let jump = vec!["jump dispatch".to_owned()];
    for (name, hook, rules) in [
        ("prerouting", Some("type nat hook prerouting priority dstnat"), jump.clone()),
        // The name `dstnat` is refused on this hook.
        ("output", Some("type nat hook output priority -100"), jump),
        ("postrouting", Some("type nat hook postrouting priority srcnat - 1"), post),
        ("dispatch", None, dispatch(node_network)),
        ("refuse", None, refuse(node_network.family)),
    ] {
        ruleset.chains.insert(name.into(), Chain { hook, rules });
    }
    ruleset
}

/// Cluster IPs come first, so that no Service can capture one by listing it as an external IP.
fn dispatch(node_network: &NodeNetwork) -> Vec<String> {
    let family = nft::keyword(node_network.family);
    let loopback = if node_network.family == IpFamily::Ipv4 { "127.0.0.0/8" } else { "::1" };
    let own = private_address::nft_match(node_network.private_address, node_network.family);
    let mut rules = Vec::new();
    if !node_network.pod_ranges.is_empty() {
        let not_from_pods: String = node_network
            .pod_ranges
            .iter()
            .map(|range| format!("{family} saddr != {range} "))
            .collect();
        rules.push(format!("{family} daddr @{CLUSTER_ADDRESSES} {not_from_pods}{MARK}"));
    }
    rules.extend([
        format!("{family} {DESTINATION} vmap @{SERVERS}"),
        format!("{family} daddr @{CLUSTER_ADDRESSES} meta l4proto {{ tcp, udp, sctp }} {REFUSE}"),
        format!("{family} {DESTINATION} vmap @{EXTERNAL_SERVERS}"),
        format!(
            "fib daddr type local {family} daddr != {loopback} {own}meta l4proto . th dport \
             vmap @{NODE_PORTS}"
        ),
    ]);
    rules
}

fn refuse(family: IpFamily) -> Vec<String> {
    let icmp = if family == IpFamily::Ipv4 { "icmp" } else { "icmpv6" };
    vec![
        "meta l4proto tcp reject with tcp reset".into(),
        format!("reject with {icmp} type port-unreachable"),
    ]
}

/// The verdict for each type of address for external clients.
struct Verdicts {
    external: String,
    balancer: String,
}

/// `None` if the port has only cluster IPs. Pods and local processes reach all endpoints, whatever
/// `externalTrafficPolicy` says.
fn add_external_chains(
    ruleset: &mut Ruleset,
    port: &ServicePort,
    node_network: &NodeNetwork,
    sources: Option<&String>,
) -> Option<Verdicts> {
    let has_addresses = !port.balancer_addresses.is_empty() || !port.external_addresses.is_empty();
    if port.node_port.is_none() && !has_addresses {
        return None;
    }
    if port.endpoints.is_empty() {
        return Some(Verdicts { external: REFUSE.into(), balancer: REFUSE.into() });
    }

    let family = nft::keyword(port.family);
    let anywhere = add_balancing_chain(ruleset, port, TrafficPolicy::Cluster);
    let rules = match port.external_policy {
        TrafficPolicy::Cluster => vec![MARK.to_owned(), anywhere],
        TrafficPolicy::Local => {
            let internal = node_network
                .pod_ranges
                .iter()
                .map(|range| format!("{family} saddr {range} {anywhere}"));
            let mut rules: Vec<String> = internal.collect();
            rules.push(format!("fib saddr type local {MARK} {anywhere}"));
            rules.push(add_balancing_chain(ruleset, port, TrafficPolicy::Local));
            rules
        }
    };
    let name = name(port);
    let external = add_chain(ruleset, format!("external-{name}"), rules);
    let balancer = match sources {
        Some(set) => {
            let rules = vec![format!("{family} saddr @{set} {external}"), "drop".into()];
            add_chain(ruleset, format!("balancer-{name}"), rules)
        }
        None => external.clone(),
    };
    Some(Verdicts { external, balancer })
}

/// Returns the verdict that leads to the new chain.
fn add_chain(ruleset: &mut Ruleset, name: String, rules: Vec<String>) -> String {
    let verdict = format!("goto {name}");
    ruleset.chains.insert(name, Chain { hook: None, rules });
    verdict
}

/// Adds a chain that picks one of the endpoints that the policy allows, and returns its verdict.
fn add_balancing_chain(ruleset: &mut Ruleset, port: &ServicePort, policy: TrafficPolicy) -> String {
    let endpoints = port.endpoints_for(policy);
    if endpoints.is_empty() {
        return "drop".into();
    }
    let name = name(port);
    let protocol = port.protocol.text();
    let family = nft::keyword(port.family);
    let address = nft::address_type(port.family);
    let translate = |Endpoint { ip, port }: &Endpoint| {
        format!("meta l4proto {protocol} dnat to {}", SocketAddr::new(*ip, *port))
    };
    let mut rules = Vec::new();
    if let Some(seconds) = port.affinity {
        let mut verdicts = Vec::new();
        for endpoint in endpoints {
            let suffix = format!("{}-{}-{name}", nft::address_name(endpoint.ip), endpoint.port);
            let clients = format!("clients-{seconds}-{suffix}");
            let set = format!("type {address}; flags dynamic,timeout; timeout {seconds}s;");
            ruleset.sets.insert(clients.clone(), ("set", set));
            // A separate rule, so that a full set does not block the client.
            let own = vec![format!("update @{clients} {{ {family} saddr }}"), translate(endpoint)];
            let verdict = add_chain(ruleset, format!("to-{suffix}"), own);
            rules.push(format!("{family} saddr @{clients} {verdict}"));
            verdicts.push(verdict);
        }
        rules.extend(random_choice(&verdicts));
    } else if endpoints.len() > SERVICE_CHOICES_BY_RULE {
        let targets = endpoints.iter().map(|Endpoint { ip, port }| format!("{ip} . {port}"));
        rules.push(format!(
            "meta l4proto {protocol} dnat {family} to {}",
            random_lookup("map", targets)
        ));
    } else {
        rules = random_choice(&endpoints.iter().map(translate).collect::<Vec<_>>());
    }
    let kind = if policy == TrafficPolicy::Local { "here" } else { "anywhere" };
    add_chain(ruleset, format!("{kind}-{name}"), rules)
}

/// Picks a verdict uniformly at random. Few verdicts use rules instead of an anonymous map: the
/// kernel scans all maps to name a new one, which takes a minute for 10,000.
fn random_choice(verdicts: &[String]) -> Vec<String> {
    let count = verdicts.len();
    if count > SERVICE_CHOICES_BY_RULE {
        return vec![random_lookup("vmap", verdicts.iter().cloned())];
    }
    let rule = |(index, verdict): (usize, &String)| match count - index {
        1 => verdict.clone(),
        left => format!("numgen random mod {left} == 0 {verdict}"),
    };
    verdicts.iter().enumerate().map(rule).collect()
}

/// A lookup of a random value in an anonymous `map` or `vmap`.
fn random_lookup(kind: &str, values: impl Iterator<Item = String>) -> String {
    let elements: Vec<String> =
        values.enumerate().map(|(index, value)| format!("{index} : {value}")).collect();
    format!("numgen random mod {} {kind} {{ {} }}", elements.len(), elements.join(", "))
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
