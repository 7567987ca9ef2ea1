//! Wall clocks that are wrong by hours or years.
use super::fault::{Fault, FaultTarget, PlannedFault, Process, draw_number};
use crate::world::clock::WALL_START_MILLIS;

const HOUR: i64 = 3_600_000;
/// The errors of a clock in milliseconds.
const ERRORS: [i64; 5] =
    [-WALL_START_MILLIS, 2 * HOUR, -2 * HOUR, 400 * 24 * HOUR, -400 * 24 * HOUR];
const KINDS: u64 = ERRORS.len() as u64;

/// Members follow a jump after ten seconds, so the shorter of these faults leave no trace.
pub(crate) const WRONG_CLOCKS: Fault = Fault {
    name: "wrong-clocks",
    description: "a member's clock shows 1970 (AMOUNT 0), or is wrong by +2 h, -2 h, +400 days or \
        -400 days (1 to 4); with 5 to 9, the same happens to all machines",
    rate: 40,
    lasts: (16_000, 25_000),
    amount_max: 2 * KINDS - 1,
    sets_state: false,
    draw: |random, size| {
        let amount = random.below(KINDS) + if random.chance(750) { KINDS } else { 0 };
        Some((vec![Process::Member(draw_number(random, size.members))], amount))
    },
    begin: |cluster, step| shift(cluster, step, 1),
    undo: |cluster, step| shift(cluster, step, -1),
};

fn shift(cluster: &dyn FaultTarget, step: &PlannedFault, sign: i64) {
    let error = ERRORS[(step.amount % KINDS) as usize];
    let nodes = if step.amount < KINDS { step.nodes().collect() } else { cluster.all_processes() };
    for node in nodes {
        cluster.jump(node, sign * error);
    }
}
