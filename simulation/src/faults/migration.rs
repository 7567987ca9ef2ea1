//! Faults that give machines new addresses for good.
use super::fault::{AGENTS, Fault, FaultTarget, draw_process};
use crate::world::trace::Node;

pub(crate) const MIGRATE_ONE: Fault = Fault {
    name: "migrate-one",
    description: "a machine gets a new address for good: a member stops and starts there at the \
        end, and a node's agent keeps running",
    rate: 150,
    lasts: (50, 25_000),
    amount_max: 0,
    sets_state: false,
    draw: |random, size| Some((vec![draw_process(random, size)], 0)),
    begin: |cluster, step| step.nodes().for_each(|node| leave(cluster, node)),
    undo: |cluster, step| {
        step.nodes().filter(|node| node.0 < AGENTS).for_each(|node| cluster.up(node))
    },
};

pub(crate) const MIGRATE_ALL: Fault = Fault {
    name: "migrate-all",
    description: "all members stop, and start at new addresses with `--join`; so do the agents \
        that then know no member",
    rate: 50,
    lasts: (50, 10_000),
    amount_max: 0,
    sets_state: false,
    draw: |_, _| Some((Vec::new(), 0)),
    begin: |cluster, _| cluster.members().into_iter().for_each(|node| leave(cluster, node)),
    undo: |cluster, _| cluster.members().into_iter().for_each(|node| cluster.up(node)),
};

fn leave(cluster: &dyn FaultTarget, node: Node) {
    if node.0 < AGENTS {
        cluster.down(node, false);
    }
    cluster.change_address(node);
}
