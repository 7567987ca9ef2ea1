//! The rules that limit what a node forwards. The agent turns `ip_forward` on, so without them any
//! neighbour could use the node as a router. Pure.
//!
//! They extend the table of `kernel`, and leave the machine's other networks alone.
//!
//! A node with routes to other nodes drops these packets:
//!
//! - From another host to a pod or a cluster IP, unless `routed-networks` lists the host.
//! - From the link with the node's address to another link, unless a rule has translated the packet
//!   or `routed-networks` lists the host.
//! - With a pod's address, from a link that does not lead to that pod.
//! - From a pod or through a Service, to the tunnel's port of a node.
//! - To an IPv6 address of the node's range that no pod has. The sender gets an error.
//!
//! With `--pod-routes none`, Rutter's bridge drops only the packets for cluster IPs that arrive on
//! the link with the node's address.
use super::routing_table::TUNNEL;
use super::vxlan::PORT;
use crate::nft;
use api::pod_range::Cidr;
use model::ip_family::IpFamily;
use node::network::plan::RoutePlan;
use node::network::routes::ForwardFilter;

/// What the rules need to know about the machine.
pub(super) struct Machine<'a> {
    pub(super) family: IpFamily,
    /// The VXLAN network identifier of the cluster; `None` with direct routes.
    pub(super) vni: Option<u32>,
    /// The link that has the node's address.
    pub(super) uplink: Option<&'a str>,
    /// The pod bridge, if the agent manages it. Otherwise pods may have any address.
    pub(super) bridge: Option<&'a str>,
}

/// The sets and chains. They refer to the sets `pods` and `machines`.
pub(super) fn rules(machine: &Machine<'_>, plan: &RoutePlan, filter: &ForwardFilter) -> String {
    [
        set(machine.family, "services", &filter.services),
        set(machine.family, "routed", &filter.routed),
        chain("sources", "prerouting priority raw", &source_rules(machine, plan, filter)),
        chain("forward", "forward priority filter", &forward_rules(machine, plan)),
        chain("input", "input priority filter", &Vec::from_iter(cluster_ip_rule(machine))),
    ]
    .concat()
}

/// The sets and chains for a node whose pods another program routes. Only that program knows which
/// packets are legitimate. But no node sends a packet for a cluster IP, because each translates
/// those itself, so such a packet on the uplink is a stranger's.
pub(super) fn cluster_ip_rules(family: IpFamily, uplink: &str, filter: &ForwardFilter) -> String {
    let machine = Machine { family, vni: None, uplink: Some(uplink), bridge: None };
    let rule = Vec::from_iter(cluster_ip_rule(&machine));
    [
        set(family, "services", &filter.services),
        set(family, "routed", &filter.routed),
        chain("forward", "forward priority filter", &rule),
        chain("input", "input priority filter", &rule),
    ]
    .concat()
}

/// A pod's address must come from where that pod is. Direct routes may be asymmetric.
fn source_rules(machine: &Machine<'_>, plan: &RoutePlan, filter: &ForwardFilter) -> Vec<String> {
    let ip = nft::keyword(machine.family);
    const MISROUTED: &str = "fib saddr . iif oif missing drop";
    let pods = if machine.vni.is_some() { "@pods".into() } else { plan.own.to_string() };
    let mut rules = vec![format!("{ip} saddr {pods} {MISROUTED}")];
    if !filter.any_pod_source {
        if machine.family == IpFamily::Ipv6 {
            rules.push(nft::NEIGHBOUR_DISCOVERY.into());
        }
        // This is the only check of the pods that CNI plug-ins attach to the agent's bridge.
        rules.push(format!("iifname \"rub*\" {MISROUTED}"));
    }
    rules
}

fn forward_rules(machine: &Machine<'_>, plan: &RoutePlan) -> Vec<String> {
    let ip = nft::keyword(machine.family);
    let mut rules = Vec::new();
    if let Some(vni) = machine.vni {
        // Masquerading would give these packets the node's address, which its peers trust.
        for origin in [format!("{ip} saddr {}", plan.own), "ct status dnat".into()] {
            rules.push(format!("{origin} udp dport {PORT} {ip} daddr @machines drop"));
            rules.push(format!("{origin} udp dport {PORT} @th,96,24 {vni} drop"));
        }
    }
    if machine.family == IpFamily::Ipv6 {
        rules.push(nft::NEIGHBOUR_DISCOVERY.into());
    }
    rules.push("ct state established,related accept".into());
    rules.push(format!("{ip} saddr @pods accept"));
    rules.push(format!("{ip} saddr @routed accept"));
    rules.push(match machine.vni {
        Some(_) => format!("iifname \"{TUNNEL}*\" accept"),
        None => format!("{ip} saddr @machines accept"),
    });
    rules.extend(cluster_ip_rule(machine));
    rules.push("ct status dnat accept".into());
    rules.extend(from_outside(machine).map(|outside| format!("{outside} {ip} daddr @pods drop")));
    // If the uplink is a bridge, the frames between its ports pass this hook too.
    rules.extend(machine.uplink.map(|link| format!("iifname {link:?} oifname != {link:?} drop")));
    rules
}

fn cluster_ip_rule(machine: &Machine<'_>) -> Option<String> {
    let ip = nft::keyword(machine.family);
    Some(format!(
        "ct status dnat ct direction original ct original {ip} daddr @services {} {ip} saddr != \
         @routed drop",
        from_outside(machine)?
    ))
}

/// Matches packets that come neither from a pod nor from this machine.
fn from_outside(machine: &Machine<'_>) -> Option<String> {
    let ip = nft::keyword(machine.family);
    match machine.bridge {
        Some(bridge) => Some(format!("iif != lo iifname != {bridge:?} {ip} saddr != @pods")),
        None => machine.uplink.map(|link| format!("iifname {link:?}")),
    }
}

fn set(family: IpFamily, name: &str, ranges: &[Cidr]) -> String {
    format!("set {name} {{ {} }}\n", nft::interval_set(family, ranges))
}

fn chain(name: &str, hook: &str, rules: &[String]) -> String {
    format!("chain {name} {{\ntype filter hook {hook};\n{}\n}}\n", rules.join("\n"))
}
