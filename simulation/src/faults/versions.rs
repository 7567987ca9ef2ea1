//! Members of two versions.
use super::fault::{Fault, Process, draw_number};

/// The next version is this code, which then also reads `Format::NEXT`.
pub(crate) const ROLLING_UPGRADE: Fault = Fault {
    name: "rolling-upgrade",
    description: "the members restart with the next version in \
        turn, the first returns once if AMOUNT is 1, and an operator raises the format",
    rate: 100,
    lasts: (2_000, 25_000),
    amount_max: 1,
    sets_state: false,
    draw: |random, size| {
        Some((vec![Process::Member(draw_number(random, size.members))], random.below(2)))
    },
    begin: |cluster, step| cluster.upgrade(step),
    undo: |_, _| {},
};
