//! Faults of processes and their machines: crashes, pauses, clock jumps, and the loss of a member.
use super::fault::{Fault, MEMBERS_MIN, Process, draw_member, draw_number, draw_process};
use crate::world::trace::Node;
use std::time::Duration;

const POLLS_MAX: u64 = 5_000;
const STARVED_TURN: Duration = Duration::from_millis(10);
const STARVED_MILLIS_MAX: u64 = 2_000;
const WRITES_MAX: u64 = 40;
/// Milliseconds either way.
const JUMP_MAX: u64 = 120_000;

/// The operating system keeps the process's unsynced writes.
pub(super) const STOP: Fault = Fault {
    name: "stop",
    description: "a process is killed (kill -9) and restarted at the end; its machine and \
        containers keep running",
    rate: 400,
    lasts: (50, 25_000),
    amount_max: 0,
    sets_state: false,
    draw: |random, size| Some((vec![draw_process(random, size)], 0)),
    begin: |cluster, step| step.nodes().for_each(|node| cluster.down(node, false)),
    undo: |cluster, step| step.nodes().for_each(|node| cluster.up(node)),
};

/// Over many seeds this crash hits every await point.
pub(super) const CRASH_AT_AWAIT: Fault = Fault {
    name: "crash-at-await",
    description: "a process is killed (kill -9) at its AMOUNT-th next await",
    rate: 400,
    lasts: (500, 25_000),
    amount_max: POLLS_MAX,
    sets_state: false,
    draw: |random, size| {
        let process = draw_process(random, size);
        // Agents are polled less often than members. The choice of scales makes early awaits as
        // likely as late ones.
        let amount_max = if matches!(process, Process::Agent(_)) {
            *random.pick(&[10, 100])
        } else {
            *random.pick(&[20, 200, 2_000])
        };
        Some((vec![process], random.between(1, amount_max)))
    },
    begin: |cluster, step| {
        step.nodes().for_each(|node| cluster.die_after(node, step.amount.max(1)))
    },
    undo: |cluster, step| {
        for node in step.nodes() {
            cluster.world().cancel_after_polls(node);
            cluster.start(node);
        }
    },
};

pub(super) const CRASH: Fault = Fault {
    name: "crash",
    description: "a member's machine loses power: unsynced writes are lost, kept in part or torn",
    rate: 400,
    lasts: (50, 25_000),
    amount_max: 0,
    sets_state: false,
    draw: draw_member,
    begin: |cluster, step| step.nodes().for_each(|node| cluster.down(node, true)),
    undo: |cluster, step| step.nodes().for_each(|node| cluster.up(node)),
};

/// This crash is the most likely to lose data. Over many seeds it hits every disk call.
pub(super) const CRASH_AT_WRITE: Fault = Fault {
    name: "crash-at-write",
    description: "a member's machine loses power during its AMOUNT-th next write or sync",
    rate: 400,
    lasts: (500, 25_000),
    amount_max: WRITES_MAX,
    sets_state: false,
    draw: |random, size| {
        Some((
            vec![Process::Member(draw_number(random, size.members))],
            random.between(1, WRITES_MAX),
        ))
    },
    begin: |cluster, step| {
        let writes = u32::try_from(step.amount.saturating_sub(1)).unwrap_or(u32::MAX);
        step.nodes()
            .filter_map(|node| cluster.device(node))
            .for_each(|device| device.lose_power_after(Some(writes)));
    },
    undo: |cluster, step| {
        for node in step.nodes() {
            if let Some(device) = cluster.device(node) {
                device.lose_power_after(None);
            }
            cluster.start(node);
        }
    },
};

pub(super) const POWER_LOSS: Fault = Fault {
    name: "power-loss",
    description: "all members' machines lose power at the same moment",
    rate: 300,
    lasts: (50, 10_000),
    amount_max: 0,
    sets_state: false,
    draw: |_, _| Some((Vec::new(), 0)),
    begin: |cluster, _| cluster.members().into_iter().for_each(|node| cluster.down(node, true)),
    undo: |cluster, _| cluster.members().into_iter().for_each(|node| cluster.up(node)),
};

/// All timeouts of the process may have expired when it resumes.
pub(super) const PAUSE: Fault = Fault {
    name: "pause",
    description: "a process is paused (SIGSTOP) while its clocks continue",
    rate: 400,
    lasts: (50, 25_000),
    amount_max: 0,
    sets_state: true,
    draw: |random, size| Some((vec![draw_process(random, size)], 0)),
    begin: |cluster, step| step.nodes().for_each(|node| cluster.world().pause(node)),
    undo: |cluster, step| step.nodes().for_each(|node| cluster.world().resume(node)),
};

pub(super) const STARVE: Fault = Fault {
    name: "starve",
    description: "a process gets the CPU for 10 ms at a time, and waits about AMOUNT ms in between",
    rate: 250,
    lasts: (500, 25_000),
    amount_max: STARVED_MILLIS_MAX,
    sets_state: false,
    draw: |random, size| {
        let most = *random.pick(&[200, STARVED_MILLIS_MAX]);
        Some((vec![draw_process(random, size)], random.between(20, most)))
    },
    begin: |cluster, step| {
        let world = cluster.world().clone();
        let step = step.clone();
        cluster.world().spawn_on(Node::default(), "starve", async move {
            let node = step.targets[0].node();
            let end = rt::now().after(Duration::from_millis(step.lasts));
            let mut random = world.stream(&step.to_string());
            while rt::now() < end {
                let wait = Duration::from_millis(step.amount / 2 + random.below(step.amount + 1));
                // Another fault may keep the process paused.
                if !world.paused(node) {
                    world.pause(node);
                    rt::sleep(wait.min(end.since(rt::now()))).await;
                    world.resume(node);
                }
                rt::sleep(STARVED_TURN).await;
            }
        });
    },
    undo: |_, _| (),
};

/// As in a suspended virtual machine, a lease that is measured with the monotonic clock seems valid
/// for too long.
pub(crate) const SUSPEND: Fault = Fault {
    name: "suspend",
    description: "a machine is suspended, and its monotonic clock stops",
    rate: 300,
    lasts: (50, 25_000),
    amount_max: 0,
    sets_state: true,
    draw: |random, size| Some((vec![draw_process(random, size)], 0)),
    begin: |cluster, step| step.nodes().for_each(|node| cluster.world().suspend(node)),
    undo: |cluster, step| step.nodes().for_each(|node| cluster.world().resume(node)),
};

/// Events fill the server's bounded buffers, and the watchers must resume from their last revision.
pub(super) const STALLED_WATCHERS: Fault = Fault {
    name: "stalled-watchers",
    description: "watch clients stop reading",
    rate: 200,
    lasts: (500, 25_000),
    amount_max: 0,
    sets_state: true,
    draw: |_, _| Some((Vec::new(), 0)),
    begin: |cluster, _| cluster.watchers().into_iter().for_each(|node| cluster.world().pause(node)),
    undo: |cluster, _| cluster.watchers().into_iter().for_each(|node| cluster.world().resume(node)),
};

/// Timestamps may be wrong during the jump. Nothing else may depend on the wall clock.
pub(crate) const CLOCK_JUMP: Fault = Fault {
    name: "clock-jump",
    description: "a machine's wall clock is wrong by AMOUNT ms: ahead if AMOUNT is even, else \
        behind",
    rate: 300,
    lasts: (50, 25_000),
    amount_max: JUMP_MAX,
    sets_state: false,
    draw: |random, size| Some((vec![draw_process(random, size)], random.between(2, JUMP_MAX))),
    begin: |cluster, step| step.nodes().for_each(|node| cluster.jump(node, millis(step.amount))),
    undo: |cluster, step| step.nodes().for_each(|node| cluster.jump(node, -millis(step.amount))),
};

/// The replacement gets a new id, as with `rutter member replace`. Only one disk is lost in a run,
/// because two disks may hold the only copies of an acknowledged write.
pub(super) const REPLACE: Fault = Fault {
    name: "replace",
    description: "a member's machine and disk are lost; at the end a new member replaces it (once \
        per run)",
    rate: 300,
    lasts: (50, 25_000),
    amount_max: 0,
    sets_state: false,
    draw: |random, size| if size.members < MEMBERS_MIN { None } else { draw_member(random, size) },
    begin: |cluster, step| step.nodes().for_each(|node| cluster.lose(node)),
    undo: |cluster, step| step.nodes().for_each(|node| cluster.replace(node)),
};

fn millis(amount: u64) -> i64 {
    let amount = i64::try_from(amount).unwrap_or(i64::MAX);
    if amount % 2 == 0 { amount } else { -amount }
}
