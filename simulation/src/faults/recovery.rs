//! Faults after which the operator runs `rutter recover`. `harness/recovery.rs` says when a
//! recovery is left out.
use super::fault::{Disaster, Fault, MEMBERS_MIN, draw_agent, draw_member};
use crate::adapters::network::Network;

const BITS_MAX: u64 = 8;

/// The other members go on writing, so the survivor lacks acknowledged entries.
pub(super) const LOST_MAJORITY: Fault = Fault {
    name: "lost-majority",
    description: "a member is cut off from the others; at the end the cluster is recovered from \
        it, and the others return as an old majority",
    rate: 40,
    lasts: (50, 10_000),
    amount_max: 0,
    sets_state: false,
    draw: |random, size| {
        if size.members < MEMBERS_MIN || size.members_only() {
            None
        } else {
            draw_member(random, size)
        }
    },
    begin: |cluster, step| {
        step.nodes().for_each(|survivor| cluster.change_member_links(survivor, Network::cut));
    },
    undo: |cluster, step| {
        for survivor in step.nodes() {
            cluster.change_member_links(survivor, Network::restore);
            cluster.recover(Disaster::Survivor { member: survivor, flipped_bits: 0 });
        }
    },
};

/// In a cluster of one member, this is the damage of the only log.
pub(super) const DAMAGED_SURVIVOR: Fault = Fault {
    name: "damaged-survivor",
    description: "at the end AMOUNT bits flip in a member's last segment, and the cluster is \
        recovered from that member",
    rate: 30,
    lasts: (50, 2_000),
    amount_max: BITS_MAX,
    sets_state: false,
    draw: |random, size| {
        let (member, _) = draw_member(random, size)?;
        (!size.members_only()).then(|| (member, random.between(1, BITS_MAX)))
    },
    begin: |_, _| {},
    undo: |cluster, step| {
        for member in step.nodes() {
            cluster.recover(Disaster::Survivor { member, flipped_bits: step.amount });
        }
    },
};

/// The paused node has seen changes that the recovered cluster does not have.
pub(super) const RESTORE: Fault = Fault {
    name: "restore",
    description: "at the end the cluster is recovered from a backup, as it was at the start, while \
        a node is paused",
    rate: 40,
    lasts: (50, 10_000),
    amount_max: 0,
    sets_state: false,
    draw: draw_agent,
    begin: |cluster, step| cluster.back_up(step.at),
    undo: |cluster, step| {
        step.nodes()
            .for_each(|paused| cluster.recover(Disaster::Restore { backup: step.at, paused }))
    },
};

/// The backup knows nothing of the recoveries, rotations and deletions in between.
pub(super) const OLD_BACKUP: Fault = Fault {
    name: "old-backup",
    description: "at the end all members are lost, and the cluster is recovered from a backup that \
        ended at the start",
    rate: 80,
    lasts: (2_000, 25_000),
    draw: super::certificates::with_nodes,
    undo: |cluster, step| cluster.recover(Disaster::OldBackup(step.at)),
    ..RESTORE
};

/// It leaves the cluster alone: only a copy of the backup's state is recovered.
pub(super) const DAMAGED_BACKUP: Fault = Fault {
    name: "damaged-backup",
    description: "at the end a backup that follows gets AMOUNT flipped bits, zeroed sectors, or \
        cut or deleted files",
    rate: 30,
    lasts: (50, 2_000),
    amount_max: BITS_MAX,
    sets_state: false,
    draw: |random, _| Some((Vec::new(), random.between(1, BITS_MAX))),
    begin: |_, _| {},
    undo: |cluster, step| cluster.damage_backup(step),
};

/// It must leave the cluster alone, whatever other faults do meanwhile.
pub(super) const DRILL: Fault = Fault {
    name: "drill",
    description: "a recovered copy of a new backup starts at another address; it reaches the \
        members at once (AMOUNT 1) or only at the end (2)",
    rate: 30,
    lasts: (50, 10_000),
    amount_max: 2,
    sets_state: false,
    draw: |random, size| (!size.members_only()).then(|| (Vec::new(), random.between(1, 2))),
    begin: |cluster, step| cluster.drill(step),
    undo: |_, _| {},
};
