//! Faults that make an agent start from its state file, and faults of that file.
use super::fault::{Fault, draw_agent};
use super::network::ISOLATE;
use super::node::REBOOT;

/// The fault lasts longer than an agent waits for a leader. The cluster meanwhile changes and
/// deletes the node's pods.
pub(super) const REBOOT_ISOLATED: Fault = Fault {
    name: "reboot-isolated",
    description: "a node's machine restarts at once, and all its links are cut",
    rate: 250,
    lasts: (13_000, 25_000),
    amount_max: 0,
    sets_state: false,
    draw: draw_agent,
    begin: |cluster, step| {
        (ISOLATE.begin)(cluster, step);
        (REBOOT.begin)(cluster, step);
        (REBOOT.undo)(cluster, step);
    },
    undo: ISOLATE.undo,
};

pub(super) const BAD_STATE_FILE: Fault = Fault {
    name: "bad-state-file",
    description: "the disk of a node's state file is read-only (AMOUNT 1), or full (2), or the \
        file is damaged (3)",
    rate: 250,
    lasts: (500, 25_000),
    amount_max: 3,
    sets_state: true,
    draw: |random, size| Some((draw_agent(random, size)?.0, random.between(1, 3))),
    begin: |cluster, step| {
        for file in step.nodes().filter_map(|node| cluster.state_file(node)) {
            match step.amount {
                1 => file.lock().read_only = true,
                2 => file.lock().full = true,
                _ => file.damage(),
            }
        }
    },
    undo: |cluster, step| {
        step.nodes().filter_map(|node| cluster.state_file(node)).for_each(|file| file.heal())
    },
};
