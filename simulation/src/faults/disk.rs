//! Faults of a member's disk: it stalls, fills up, or corrupts data.
use super::fault::{
    Fault, FaultTarget, MEMBERS_MIN, PlannedFault, Process, draw_member, draw_number,
};
use crate::world::trace::Node;
use std::time::Duration;

const FREE_BYTES_MAX: u64 = 100_000;
const FILL_MILLIS_MAX: u64 = 3_000;
const BITS_MAX: u64 = 8;

pub(super) const DISK_STALL: Fault = Fault {
    name: "disk-stall",
    description: "a member's writes and syncs block",
    rate: 400,
    lasts: (50, 25_000),
    amount_max: 0,
    sets_state: true,
    draw: draw_member,
    begin: |cluster, step| {
        let until = cluster.world().time() + step.lasts * 1_000_000;
        step.nodes().filter_map(|node| cluster.device(node)).for_each(|device| device.stall(until));
    },
    undo: |_, _| {},
};

/// The log goes on in its reserve. A snapshot from the leader waits for space.
pub(super) const DISK_FULL: Fault = Fault {
    name: "disk-full",
    description: "a member's disk is full after AMOUNT more bytes",
    rate: 300,
    lasts: (500, 25_000),
    amount_max: FREE_BYTES_MAX,
    sets_state: true,
    draw: |random, size| {
        Some((
            vec![Process::Member(draw_number(random, size.members))],
            random.between(1, FREE_BYTES_MAX),
        ))
    },
    begin: |cluster, step| {
        let free_bytes = usize::try_from(step.amount).unwrap_or(usize::MAX);
        step.nodes()
            .filter_map(|node| cluster.device(node))
            .for_each(|device| device.set_free_bytes(Some(free_bytes)));
    },
    undo: |cluster, step| {
        for node in step.nodes() {
            if let Some(device) = cluster.device(node) {
                device.set_free_bytes(None);
            }
            cluster.revive(node);
        }
    },
};

/// Nothing helps the member: the node must evict the pod, and the member must notice the space.
pub(super) const SHARED_DISK: Fault = Fault {
    name: "shared-disk",
    description: "a member shares the disk of a node, and a pod there fills it within AMOUNT ms",
    rate: 60,
    lasts: (8_000, 25_000),
    amount_max: FILL_MILLIS_MAX,
    sets_state: false,
    draw: |random, size| {
        let member = Process::Member(draw_number(random, size.members));
        let agent = Process::Agent(draw_number(random, size.nodes));
        (size.nodes > 0).then(|| (vec![member, agent], random.between(1, FILL_MILLIS_MAX)))
    },
    begin: |cluster, step| {
        if let [member, agent] = step.nodes().collect::<Vec<_>>()[..] {
            let [within, lasts] = [step.amount, step.lasts].map(Duration::from_millis);
            cluster.fill_shared_disk(member, agent, within, lasts);
        }
    },
    undo: |_, _| {},
};

/// The restart at the end makes the member read its log. Damage that is never read stays on the
/// disk.
pub(super) const BIT_ROT: Fault = Fault {
    name: "bit-rot",
    description: "AMOUNT bits flip on a member's disk; the member restarts, and is replaced if it \
        finds damage in what it needs (one member per run)",
    rate: 100,
    lasts: (50, 25_000),
    amount_max: BITS_MAX,
    sets_state: false,
    draw: |random, size| {
        let member = Process::Member(draw_number(random, size.members));
        (size.members >= MEMBERS_MIN).then(|| (vec![member], random.between(1, BITS_MAX)))
    },
    begin: |cluster, step| {
        for node in step.nodes().filter(|node| cluster.allow_corruption(*node)) {
            let Some(device) = cluster.device(node) else { continue };
            // `flip` returns false on an empty disk.
            let _ = (0..step.amount).map(|_| device.flip_bit()).filter(|turned| *turned).count();
        }
    },
    undo: |cluster, step| {
        for node in step.nodes().filter(|node| cluster.allow_corruption(*node)) {
            cluster.down(node, false);
            cluster.up(node);
        }
    },
};

/// The checkpoint stands for the hourly one. Without a restart, only a read of the past, a lagging
/// follower or the regular verification finds the damage.
pub(crate) const DAMAGED_HISTORY: Fault = Fault {
    name: "damaged-history",
    description: "a member writes a checkpoint, and AMOUNT bits flip in the segments before it; at \
        the end, the member restarts if AMOUNT is even, or else another bit flips",
    rate: 100,
    lasts: (50, 25_000),
    amount_max: BITS_MAX,
    sets_state: false,
    // Watchers of the log must find each event on some member.
    draw: |random, size| {
        let member = Process::Member(draw_number(random, size.members));
        (!size.members_only()).then(|| (vec![member], random.between(1, BITS_MAX)))
    },
    begin: |cluster, step| step.nodes().for_each(|node| cluster.damage_history(node, step.amount)),
    undo: |cluster, step| {
        for node in step.nodes() {
            if step.amount.is_multiple_of(2) {
                cluster.down(node, false);
                cluster.up(node);
            } else {
                cluster.damage_history(node, 1);
            }
        }
    },
};

/// The write overwrites other data and leaves zeros at its own position. Later writes reveal the
/// gap. But a misdirected last write looks like a torn write, and recovery truncates it. No log of
/// this kind can detect that, so the harness replaces such a member.
pub(super) const MISDIRECTED_WRITE: Fault = Fault {
    name: "misdirected-write",
    description: "a disk write lands at a wrong position; the member restarts, and is replaced if \
        it finds damage or truncates synced data (one member per run)",
    rate: 100,
    lasts: (50, 25_000),
    amount_max: 0,
    sets_state: false,
    draw: |random, size| if size.members < MEMBERS_MIN { None } else { draw_member(random, size) },
    begin: |cluster, step| {
        let corruptible = step.nodes().filter(|node| cluster.allow_corruption(*node));
        corruptible
            .filter_map(|node| cluster.device(node))
            .for_each(|device| device.set_misdirect(true));
    },
    undo: |cluster, step| {
        for node in step.nodes().filter(|node| cluster.allow_corruption(*node)) {
            if let Some(device) = cluster.device(node) {
                device.set_misdirect(false);
            }
            cluster.down(node, false);
            cluster.up(node);
        }
    },
};

/// The member loses votes and entries that it acknowledged, possibly without noticing. Raft's
/// guarantees do not hold for such a member, so an operator must replace it.
pub(super) const IGNORED_FSYNC: Fault = Fault {
    name: "ignored-fsync",
    description: "a member's disk ignores syncs; at the end it loses power and the member is \
        replaced (one member per run)",
    rate: 100,
    lasts: (50, 25_000),
    amount_max: 0,
    sets_state: false,
    draw: |random, size| if size.members < MEMBERS_MIN { None } else { draw_member(random, size) },
    begin: ignore_syncs,
    undo: |cluster, step| {
        for node in affected_members(cluster, step) {
            cluster.lose(node);
            cluster.replace(node);
        }
    },
};

/// Like `ignored-fsync`, but the member restarts from the remaining data. No seed draws this fault,
/// because it loses acknowledged writes. `tests/clusters/disks.rs` shows that the invariants detect
/// the loss.
pub const IGNORED_FSYNC_UNREPLACED: Fault = Fault {
    name: "ignored-fsync-unreplaced",
    description: "like `ignored-fsync`, but the member restarts from the remaining data",
    rate: 0,
    begin: ignore_syncs,
    undo: |cluster, step| {
        for node in affected_members(cluster, step) {
            cluster.down(node, true);
            if let Some(device) = cluster.device(node) {
                device.clear_silent_loss();
            }
            cluster.up(node);
        }
    },
    ..IGNORED_FSYNC
};

/// A member that goes on with a shorter log could vote against writes that it has acknowledged.
pub(super) const DELETED_FILE: Fault = Fault {
    name: "deleted-file",
    description: "a member is killed, and loses its newest segment (AMOUNT 1), half of it (2) or \
        any file (3); it is replaced if it needs what is lost (one member per run)",
    rate: 100,
    lasts: (50, 10_000),
    amount_max: 3,
    sets_state: false,
    draw: |random, size| {
        let member = Process::Member(draw_number(random, size.members));
        (size.members >= MEMBERS_MIN).then(|| (vec![member], random.between(1, 3)))
    },
    begin: |cluster, step| step.nodes().for_each(|node| delete_file(cluster, node, step)),
    undo: |cluster, step| step.nodes().for_each(|node| cluster.up(node)),
};

fn delete_file(cluster: &dyn FaultTarget, node: Node, step: &PlannedFault) {
    let is_affected = cluster.has_started(node) && cluster.allow_corruption(node);
    cluster.down(node, false);
    let (true, Some(device)) = (is_affected, cluster.device(node)) else { return };

    let mut files = device.files();
    let newest = files.iter().rposition(|(name, _)| name.starts_with("segment-"));
    let Some(newest) = newest else { return };
    match step.amount {
        2 => {
            let bytes = &mut files[newest].1;
            bytes.truncate(bytes.len() / 2);
        }
        3 => _ = files.remove(usize::try_from(step.at).unwrap_or(0) % files.len()),
        _ => _ = files.remove(newest),
    }
    device.replace_files(&files);
}

fn ignore_syncs(cluster: &dyn FaultTarget, step: &PlannedFault) {
    let corruptible = step.nodes().filter(|node| cluster.allow_corruption(*node));
    corruptible
        .filter_map(|node| cluster.device(node))
        .for_each(|device| device.set_ignoring_syncs(true));
}

/// The targets whose disks ignored syncs and that are not yet replaced.
fn affected_members(cluster: &dyn FaultTarget, step: &PlannedFault) -> Vec<Node> {
    step.nodes().filter(|node| cluster.allow_corruption(*node)).collect()
}
