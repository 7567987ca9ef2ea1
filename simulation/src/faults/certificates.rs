//! Events that end certificates: a long power-off, and a rotation of the CA.
use super::fault::{Fault, Process};
use super::process::POWER_LOSS;
use crate::scenario::size::Size;
use crate::world::random::RandomStream;

const POWER_OFF_DAYS: u64 = 400;

pub(super) const LONG_POWER_OFF: Fault = Fault {
    name: "long-power-off",
    description: "all machines lose power, and return 400 days later",
    rate: 30,
    lasts: (50, 10_000),
    amount_max: 0,
    sets_state: false,
    draw: with_nodes,
    begin: |cluster, step| {
        (POWER_LOSS.begin)(cluster, step);
        for agent in cluster.agents() {
            cluster.down(agent, true);
            cluster.reboot(agent);
        }
        cluster.pass_days(POWER_OFF_DAYS);
    },
    undo: |cluster, step| {
        (POWER_LOSS.undo)(cluster, step);
        cluster.agents().into_iter().for_each(|agent| cluster.up(agent));
    },
};

pub(crate) const ROTATE_AUTHORITY: Fault = Fault {
    name: "rotate-authority",
    description: "an operator rotates the certificate authority, and finishes as soon as possible",
    rate: 50,
    lasts: (50, 2_000),
    amount_max: 0,
    sets_state: false,
    draw: with_nodes,
    begin: |cluster, _| cluster.rotate_authority(),
    undo: |_, _| {},
};

pub(super) fn with_nodes(_: &mut RandomStream, size: Size) -> Option<(Vec<Process>, u64)> {
    (size.nodes > 0).then_some((Vec::new(), 0))
}
