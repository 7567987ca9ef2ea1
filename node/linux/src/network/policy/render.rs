//! Renders a table of NetworkPolicies as nftables rules. Pure.
//!
//! The first packet of a connection is looked up by its source and by its destination, and passes
//! only the chains of these two pods. Each direction has its own base chain, because `accept` ends
//! only that chain.
use crate::nft::interval_set;
use crate::service_proxy::nftables::ruleset::{Chain, Ruleset};
use node::network::policy::{DNS_PORT, Direction, PolicyTable, Ports, Ranges};
use std::fmt::Display;
use std::net::Ipv4Addr;

const ESTABLISHED: &str = "ct state established,related accept";

pub(super) fn render(table: &PolicyTable) -> Ruleset {
    let mut ruleset = base_ruleset(table);
    let peer_sets: Vec<String> = table
        .peers
        .iter()
        .map(|peers| add_set(&mut ruleset, interval_set(intervals(peers, Ipv4Addr::from_bits))))
        .collect();

    for ((direction, policy), rules) in &table.rules {
        let rules = rules.iter().map(|rule| {
            let peers = rule.peers.map(|set| format!("{} @{} ", peer(*direction), peer_sets[set]));
            format!("{}{}accept", peers.unwrap_or_default(), match_ports(&mut ruleset, &rule.ports))
        });
        let chain = Chain { hook: None, rules: rules.collect() };
        ruleset.chains.insert(policy_chain(*direction, policy), chain);
    }

    for ((direction, address), policies) in &table.isolated {
        // A pod may reach itself through a Service.
        let mut rules = vec![format!("{} {address} accept", peer(*direction))];
        rules.extend(policies.iter().map(|one| format!("jump {}", policy_chain(*direction, one))));
        rules.push("drop".into());

        let chain = format!("{}-{address}", name(*direction));
        ruleset.elements.insert((name(*direction), address.to_string()), format!("goto {chain}"));
        ruleset.chains.insert(chain, Chain { hook: None, rules });
    }
    ruleset
}

/// The node's own packets pass the hook `output`, so the node reaches every pod.
fn base_ruleset(table: &PolicyTable) -> Ruleset {
    let egress = vec![ESTABLISHED.to_owned(), "ip saddr vmap @isolated-egress".to_owned()];
    let mut ingress = vec![ESTABLISHED.to_owned(), "ip daddr vmap @isolated-ingress".to_owned()];
    if let Some(range) = table.pod_range
        && table.isolated.keys().any(|(direction, _)| *direction == Direction::Ingress)
    {
        // The bridge would deliver these packets to isolated pods, whose addresses they lack.
        for kind in ["broadcast", "multicast"] {
            ingress.push(format!("ip saddr {range} fib daddr type {kind} drop"));
        }
    }

    let mut ruleset = Ruleset::default();
    for direction in [Direction::Ingress, Direction::Egress] {
        ruleset.sets.insert(name(direction).into(), ("map", "type ipv4_addr : verdict;".into()));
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

/// The matches of a rule for its ports, with a space after them.
fn match_ports(ruleset: &mut Ruleset, ports: &Ports) -> String {
    match ports {
        Ports::All => String::new(),
        Ports::Numbered(protocol, ports) => {
            let mut ports = intervals(ports, |port| port).join(", ");
            if ports.contains(',') {
                let set = format!("type inet_service; flags interval; elements = {{ {ports} }};");
                ports = format!("@{}", add_set(ruleset, set));
            }
            format!("meta l4proto {} th dport {ports} ", protocol.text())
        }
        Ports::Named(ports) => {
            let elements: Vec<String> = ports
                .iter()
                .map(|(address, protocol, port)| {
                    format!("{address} . {} . {port}", protocol.text())
                })
                .collect();
            let elements = elements.join(", ");
            let set =
                format!("type ipv4_addr . inet_proto . inet_service; elements = {{ {elements} }};");
            format!("ip daddr . meta l4proto . th dport @{} ", add_set(ruleset, set))
        }
        Ports::NameServer(address, protocol) => format!(
            "ip daddr {address} meta l4proto {} ct original proto-dst {DNS_PORT} ",
            protocol.text()
        ),
    }
}

fn intervals<T: Display>(ranges: &Ranges, show: fn(u32) -> T) -> Vec<String> {
    let interval = |&(first, last): &(u32, u32)| match first == last {
        true => show(first).to_string(),
        false => format!("{}-{}", show(first), show(last)),
    };
    ranges.as_slice().iter().map(interval).collect()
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
    node::image::digest_of(text.as_bytes())["sha256:".len()..][..32].to_owned()
}

fn name(direction: Direction) -> &'static str {
    match direction {
        Direction::Ingress => "isolated-ingress",
        Direction::Egress => "isolated-egress",
    }
}

/// The address of a connection's other end.
fn peer(direction: Direction) -> &'static str {
    match direction {
        Direction::Ingress => "ip saddr",
        Direction::Egress => "ip daddr",
    }
}
