//! Renders a table of NetworkPolicies as nftables rules. Pure.
//!
//! The first packet of a connection is looked up by its source and by its destination, and passes
//! only the chains of these two pods. Each direction has its own base chain, because `accept` ends
//! only that chain.
use crate::nft::{self, interval_set};
use crate::service_proxy::nftables::ruleset::{Chain, Ruleset};
use model::ip_family::IpFamily;
use node::network::policy::{DNS_PORT, Direction, PolicyTable, Ports};
use std::fmt::Display;

const ESTABLISHED: &str = "ct state established,related accept";

/// Renders the part of the table that concerns one family.
pub(super) fn render(table: &PolicyTable, family: IpFamily) -> Ruleset {
    let mut ruleset = base_ruleset(table, family);
    let mut peer_sets = Vec::new();
    for peers in &table.peers {
        let ranges = peers.as_slice().iter().filter(|(first, _)| family.has(*first));
        peer_sets.push(add_set(&mut ruleset, interval_set(family, ranges.map(interval))));
    }

    for ((direction, policy), rules) in &table.rules {
        let rules = rules.iter().filter_map(|rule| {
            let ports = match_ports(&mut ruleset, &rule.ports)?;
            let peers =
                rule.peers.map(|set| format!("{} @{} ", peer(*direction, family), peer_sets[set]));
            Some(format!("{}{ports}accept", peers.unwrap_or_default()))
        });
        let chain = Chain { hook: None, rules: rules.collect() };
        ruleset.chains.insert(policy_chain(*direction, policy), chain);
    }

    for ((direction, address), policies) in &table.isolated {
        if !family.has(*address) {
            continue;
        }
        // A pod may reach itself through a Service.
        let mut rules = vec![format!("{} {address} accept", peer(*direction, family))];
        rules.extend(policies.iter().map(|one| format!("jump {}", policy_chain(*direction, one))));
        rules.push("drop".into());

        let chain = format!("{}-{}", name(*direction), nft::address_name(*address));
        ruleset.elements.insert((name(*direction), address.to_string()), format!("goto {chain}"));
        ruleset.chains.insert(chain, Chain { hook: None, rules });
    }
    ruleset
}

/// The node's own packets pass the hook `output`, so the node reaches every pod.
fn base_ruleset(table: &PolicyTable, family: IpFamily) -> Ruleset {
    let ip = nft::keyword(family);
    let mut egress = vec![ESTABLISHED.to_owned()];
    if family == IpFamily::Ipv6 {
        egress.push(nft::NEIGHBOUR_DISCOVERY.into());
    }
    let mut ingress = egress.clone();
    egress.push(format!("{ip} saddr vmap @isolated-egress"));
    ingress.push(format!("{ip} daddr vmap @isolated-ingress"));
    if let Some(range) = table.pod_range.and_then(|ranges| ranges.of_family(family))
        && table.isolated.keys().any(|(direction, _)| *direction == Direction::Ingress)
    {
        // The bridge would deliver these packets to isolated pods, whose addresses they lack.
        let destinations = match family {
            IpFamily::Ipv4 => ["fib daddr type broadcast", "fib daddr type multicast"],
            IpFamily::Ipv6 => ["ip6 daddr fe80::/10", "ip6 daddr ff00::/8"],
        };
        for destination in destinations {
            ingress.push(format!("{ip} saddr {range} {destination} drop"));
        }
    }

    let mut ruleset = Ruleset { family, ..Ruleset::default() };
    let declaration = format!("type {} : verdict;", nft::address_type(family));
    for direction in [Direction::Ingress, Direction::Egress] {
        ruleset.sets.insert(name(direction).into(), ("map", declaration.clone()));
    }
    for (name, hook, rules) in [
        ("to-node", "type filter hook input priority filter", egress.clone()),
        ("from-pods", "type filter hook forward priority filter", egress),
        ("to-pods", "type filter hook forward priority filter + 1", ingress),
    ] {
        ruleset.chains.insert(name.into(), Chain { hook: Some(hook), rules });
    }
    ruleset
}

/// The matches of a rule for its ports, with a space after them. `None` if the rule allows nothing
/// in the ruleset's family.
fn match_ports(ruleset: &mut Ruleset, ports: &Ports) -> Option<String> {
    let family = ruleset.family;
    let ip = nft::keyword(family);
    Some(match ports {
        Ports::All => String::new(),
        Ports::Numbered(protocol, ports) => {
            let mut ports = Vec::from_iter(ports.as_slice().iter().map(interval)).join(", ");
            if ports.contains(',') {
                let set = format!("type inet_service; flags interval; elements = {{ {ports} }};");
                ports = format!("@{}", add_set(ruleset, set));
            }
            format!("meta l4proto {} th dport {ports} ", protocol.text())
        }
        Ports::Named(ports) => {
            let elements: Vec<String> = ports
                .iter()
                .filter(|(address, ..)| family.has(*address))
                .map(|(address, protocol, port)| {
                    format!("{address} . {} . {port}", protocol.text())
                })
                .collect();
            if elements.is_empty() {
                return None;
            }
            let address = nft::address_type(family);
            let elements = elements.join(", ");
            let set =
                format!("type {address} . inet_proto . inet_service; elements = {{ {elements} }};");
            format!("{ip} daddr . meta l4proto . th dport @{} ", add_set(ruleset, set))
        }
        Ports::NameServer(address, _) if !family.has(*address) => return None,
        Ports::NameServer(address, protocol) => format!(
            "{ip} daddr {address} meta l4proto {} ct original proto-dst {DNS_PORT} ",
            protocol.text()
        ),
    })
}

fn interval<T: Display + Eq>((first, last): &(T, T)) -> String {
    if first == last { first.to_string() } else { format!("{first}-{last}") }
}

/// A set is named after its elements, so it never changes, and equal sets are shared.
fn add_set(ruleset: &mut Ruleset, declaration: String) -> String {
    let name = format!("set-{}", digest(&declaration));
    ruleset.sets.insert(name.clone(), ("set", declaration));
    name
}

/// A policy's name may be longer than that of a chain, and never enters a rule.
fn policy_chain(direction: Direction, policy: &str) -> String {
    format!("{}-policy-{}", name(direction), digest(policy))
}

/// 128 bits, so that a tenant cannot find a text with the digest of another.
fn digest(text: &str) -> String {
    crate::short_hash::hex_digits(text, 32)
}

fn name(direction: Direction) -> &'static str {
    match direction {
        Direction::Ingress => "isolated-ingress",
        Direction::Egress => "isolated-egress",
    }
}

/// The address of a connection's other end.
fn peer(direction: Direction, family: IpFamily) -> String {
    let ip = nft::keyword(family);
    match direction {
        Direction::Ingress => format!("{ip} saddr"),
        Direction::Egress => format!("{ip} daddr"),
    }
}
