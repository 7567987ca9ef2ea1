//! Faults of a node's Service proxy, routes, DNS server and filter of NetworkPolicies.
use super::fault::{Fault, draw_agent};

/// The port that `port-taken` occupies. The workload `load-balancers` asks for it.
pub(crate) const TAKEN_PORT: u16 = 7_000;

pub(super) const NO_UPDATES: Fault = Fault {
    name: "no-network-updates",
    description: "a node cannot update its Service rules, routes, DNS records or NetworkPolicies",
    rate: 100,
    lasts: (500, 25_000),
    amount_max: 0,
    sets_state: true,
    draw: draw_agent,
    begin: |cluster, step| step.nodes().for_each(|node| cluster.break_network_updates(node, true)),
    undo: |cluster, step| step.nodes().for_each(|node| cluster.break_network_updates(node, false)),
};

pub(super) const FLUSH_RULES: Fault = Fault {
    name: "flush-rules",
    description: "another program deletes a node's Service rules, routes and NetworkPolicies, when \
        the fault begins and when it ends",
    rate: 100,
    lasts: (50, 2_000),
    amount_max: 0,
    sets_state: false,
    draw: draw_agent,
    begin: |cluster, step| step.nodes().for_each(|node| cluster.flush_rules(node)),
    undo: |cluster, step| step.nodes().for_each(|node| cluster.flush_rules(node)),
};

pub(super) const PORT_TAKEN: Fault = Fault {
    name: "port-taken",
    description: "a process of a node's machine listens on a port that load balancers ask for",
    rate: 100,
    lasts: (500, 25_000),
    amount_max: 0,
    sets_state: true,
    draw: draw_agent,
    begin: |cluster, step| step.nodes().for_each(|node| cluster.hold_port(node, Some(TAKEN_PORT))),
    undo: |cluster, step| step.nodes().for_each(|node| cluster.hold_port(node, None)),
};
