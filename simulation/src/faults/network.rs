//! Network faults: partitions, packet loss, latency, and address changes.
use super::fault::{
    AGENTS, Fault, FaultTarget, PlannedFault, Process, REPLACEMENT_OFFSET, draw_agent, draw_number,
    draw_process,
};
use crate::adapters::network::Network;
use crate::scenario::size::{MEMBERS_MAX, Size};
use crate::world::random::RandomStream;
use crate::world::trace::Node;
use std::time::Duration;

const PHASE_MILLIS: (u64, u64) = (50, 2_000);
const LATENCY_MILLIS_MAX: u64 = 150;
const LOST_MAX: u64 = 300;
const SLOWDOWN_MAX: u64 = 100;
const SLOWDOWN_WITH_NODES_MAX: u64 = 50;

pub(super) const CUT: Fault = Fault {
    name: "cut",
    description: "packets from the first process to the second are dropped; the other direction \
        works",
    rate: 400,
    lasts: (50, 25_000),
    amount_max: 0,
    sets_state: false,
    draw: |random, size| Some((draw_pair(random, size)?, 0)),
    begin: |cluster, step| {
        step.nodes()
            .zip(step.nodes().skip(1))
            .for_each(|(from, to)| cluster.network().cut(from, to))
    },
    undo: |cluster, step| {
        step.nodes()
            .zip(step.nodes().skip(1))
            .for_each(|(from, to)| cluster.network().restore(from, to))
    },
};

pub(super) const FLAP: Fault = Fault {
    name: "flap",
    description: "the link between two processes goes down and up every AMOUNT ms",
    rate: 250,
    lasts: (500, 25_000),
    amount_max: 60_000,
    sets_state: false,
    draw: |random, size| {
        Some((draw_pair(random, size)?, random.between(PHASE_MILLIS.0, PHASE_MILLIS.1)))
    },
    begin: |cluster, step| {
        // At least one cycle must fit.
        let network = cluster.network().clone();
        let phase = step.amount.clamp(1, (step.lasts / 2).max(1));
        let Some((one, other)) = step.nodes().zip(step.nodes().skip(1)).next() else { return };
        let turns = step.lasts / (2 * phase);
        let phase = Duration::from_millis(phase);
        cluster.world().spawn_on(Node::default(), "flap", async move {
            for _ in 0..turns {
                network.cut(one, other);
                network.cut(other, one);
                rt::sleep(phase).await;
                network.restore(one, other);
                network.restore(other, one);
                rt::sleep(phase).await;
            }
        });
    },
    // The last cycle restores the link.
    undo: |_, _| (),
};

pub(super) const ISOLATE: Fault = Fault {
    name: "isolate",
    description: "all links of one process are cut",
    rate: 400,
    lasts: (50, 25_000),
    amount_max: 0,
    sets_state: false,
    draw: |random, size| Some((vec![draw_process(random, size)], 0)),
    begin: |cluster, step| isolate_links(cluster, step, Network::cut),
    undo: |cluster, step| isolate_links(cluster, step, Network::restore),
};

pub(super) const NO_SEND: Fault = Fault {
    name: "no-send",
    description: "all packets from one process are dropped; it still receives",
    rate: 200,
    begin: |cluster, step| cluster.change_links(&|from, _| step.nodes().eq([from]), Network::cut),
    undo: |cluster, step| {
        cluster.change_links(&|from, _| step.nodes().eq([from]), Network::restore)
    },
    ..ISOLATE
};

pub(super) const NO_RECEIVE: Fault = Fault {
    name: "no-receive",
    description: "all packets to one process are dropped; it still sends",
    rate: 200,
    begin: |cluster, step| cluster.change_links(&|_, to| step.nodes().eq([to]), Network::cut),
    undo: |cluster, step| cluster.change_links(&|_, to| step.nodes().eq([to]), Network::restore),
    ..ISOLATE
};

pub(super) const HOLD: Fault = Fault {
    name: "hold",
    description: "packets from the first process to the second arrive only at the end, even if the \
        link has been cut since",
    begin: |cluster, step| {
        let until = cluster.world().time() + step.lasts * 1_000_000;
        cluster.network().hold(step.targets[0].node(), step.targets[1].node(), until);
    },
    undo: |_, _| (),
    ..CUT
};

pub(super) const LATENCY: Fault = Fault {
    name: "latency",
    description: "a process is in another region: each packet to or from it takes AMOUNT ms longer",
    rate: 300,
    lasts: (50, 25_000),
    amount_max: LATENCY_MILLIS_MAX,
    sets_state: true,
    draw: |random, size| {
        Some((vec![draw_process(random, size)], random.between(10, LATENCY_MILLIS_MAX)))
    },
    begin: |cluster, step| {
        cluster.network().set_latency(step.targets[0].node(), Duration::from_millis(step.amount));
    },
    undo: |cluster, step| cluster.network().set_latency(step.targets[0].node(), Duration::ZERO),
};

/// A minority of the members and half of the nodes are partitioned from the rest.
pub(super) const PARTITION: Fault = Fault {
    name: "partition",
    description: "AMOUNT members, starting at the named one, and all odd nodes are partitioned \
        from the rest",
    rate: 250,
    lasts: (50, 25_000),
    amount_max: MEMBERS_MAX as u64,
    sets_state: false,
    draw: |random, size| {
        let minority = size.members.checked_sub(1)? / 2;
        let first = Process::Member(draw_number(random, size.members));
        (minority > 0).then(|| (vec![first], random.between(1, u64::from(minority))))
    },
    begin: |cluster, step| split_links(cluster, step, Network::cut),
    undo: |cluster, step| split_links(cluster, step, Network::restore),
};

/// Afterwards all agents connect to the leader at the same moment.
pub(super) const NETWORK_OUTAGE: Fault = Fault {
    name: "network-outage",
    description: "all links between processes are cut, and restored at the same moment",
    rate: 150,
    lasts: (50, 25_000),
    amount_max: 0,
    sets_state: false,
    draw: |_, _| Some((Vec::new(), 0)),
    begin: |cluster, _| cluster.change_links(&|_, _| true, Network::cut),
    undo: |cluster, _| cluster.change_links(&|_, _| true, Network::restore),
};

pub(super) const PACKET_LOSS: Fault = Fault {
    name: "packet-loss",
    description: "all links lose AMOUNT of 1,000 packets",
    rate: 400,
    lasts: (50, 25_000),
    amount_max: LOST_MAX,
    sets_state: true,
    draw: |random, _| Some((Vec::new(), random.between(5, LOST_MAX))),
    begin: |cluster, step| cluster.network().set_loss(step.amount.min(1_000)),
    undo: |cluster, _| cluster.network().set_loss(0),
};

/// Latency has a long tail, so messages on different streams often overtake each other.
pub(super) const SLOW_NETWORK: Fault = Fault {
    name: "slow-network",
    description: "the latency of all links is multiplied by AMOUNT",
    rate: 400,
    lasts: (50, 25_000),
    amount_max: SLOWDOWN_MAX,
    sets_state: true,
    draw: |random, size| {
        let limit = if size.members_only() { SLOWDOWN_MAX } else { SLOWDOWN_WITH_NODES_MAX };
        Some((Vec::new(), random.between(2, limit)))
    },
    begin: |cluster, step| cluster.delay(step.amount.max(1)),
    undo: |cluster, _| cluster.delay(1),
};

/// QUIC migrates the connections. Simulated sessions have no client addresses, so they are not
/// affected.
pub(super) const ADDRESS_CHANGE: Fault = Fault {
    name: "address-change",
    description: "a node's address changes at the start and at the end; packets to the old address \
        are lost",
    rate: 250,
    lasts: (50, 20_000),
    amount_max: 0,
    sets_state: false,
    draw: draw_agent,
    begin: |cluster, step| step.nodes().for_each(|node| cluster.migrate(node)),
    undo: |cluster, step| step.nodes().for_each(|node| cluster.migrate(node)),
};

/// Draws two processes that communicate, so at least one is a member.
fn draw_pair(random: &mut RandomStream, size: Size) -> Option<Vec<Process>> {
    let member = Process::Member(draw_number(random, size.members));
    let mut other = draw_process(random, size);
    if other == member {
        other = if size.nodes > 0 {
            Process::Agent(draw_number(random, size.nodes))
        } else {
            next(member, size.members)?
        };
    }
    Some(if random.chance(500) { vec![member, other] } else { vec![other, member] })
}

/// The next member, or `None` in a cluster of one.
fn next(member: Process, members: u16) -> Option<Process> {
    match member {
        Process::Member(number) if members > 1 => Some(Process::Member(number % members + 1)),
        _ => None,
    }
}

fn isolate_links(cluster: &dyn FaultTarget, step: &PlannedFault, change: fn(&Network, Node, Node)) {
    for process in step.nodes() {
        cluster.change_links(&|one, other| one == process || other == process, change);
    }
}

fn split_links(cluster: &dyn FaultTarget, step: &PlannedFault, change: fn(&Network, Node, Node)) {
    let Some(first) = step.nodes().next() else { return };
    let members = u64::try_from(cluster.members().len()).unwrap_or(1).max(1);
    let apart = |node: Node| {
        if node.0 > AGENTS {
            return node.0 % 2 == 1;
        }
        // A replacement is on the same side as the member that it replaces.
        let position = |node: Node| u64::from((node.0 - 1) % REPLACEMENT_OFFSET);
        (position(node) + members - position(first)) % members < step.amount
    };
    cluster.change_links(&|one, other| apart(one) != apart(other), change);
}
