//! Plans in which some processes stay broken while the others must serve, as in the liveness mode
//! of TigerBeetle's VOPR.
use super::fault::{Fault, Plan, PlannedFault, Process, draw_fault};
use super::{disk, network, node, process};
use crate::scenario::size::Size;
use crate::world::random::RandomStream;
use std::collections::BTreeSet;
use std::time::Duration;

/// The cluster must serve this long after the last fault has begun or ended. Most of that time
/// passes before a silent node counts as lost.
pub(crate) const SERVICE_DELAY: Duration = Duration::from_secs(30);
/// How long the service is then checked. The permanent faults end afterwards.
pub(crate) const SERVICE_PERIOD: Duration = Duration::from_secs(30);

/// The kinds that can be permanent.
pub(super) const KINDS: [&Fault; 14] = [
    &process::STOP,
    &process::CRASH,
    &process::PAUSE,
    &process::SUSPEND,
    &process::STARVE,
    &node::REBOOT,
    &disk::DISK_STALL,
    &network::CUT,
    &network::HOLD,
    &network::FLAP,
    &network::ISOLATE,
    &network::NO_SEND,
    &network::NO_RECEIVE,
    &network::LATENCY,
];
/// The other kinds of such a plan.
const ENDING_KINDS: [&Fault; 5] = [
    &process::POWER_LOSS,
    &network::PARTITION,
    &network::NETWORK_OUTAGE,
    &network::PACKET_LOSS,
    &network::SLOW_NETWORK,
];
/// Plans per thousand that may leave no majority, and those that also have faults that end.
const WITHOUT_MAJORITY: u64 = 100;
const WITH_ENDING_FAULTS: u64 = 600;

/// Chooses a minority of the members and some nodes. Their faults are permanent.
pub(crate) fn draw(random: &mut RandomStream, size: Size) -> Plan {
    let minority = (size.members - 1) / 2;
    let members = minority + u16::from(random.chance(WITHOUT_MAJORITY));
    // The first member leads at the start.
    let first = if random.chance(400) { 0 } else { random.below(size.members.into()) as u16 };
    let members = (first..first + members).map(|index| Process::Member(1 + index % size.members));
    let agents = (2..=size.nodes).filter(|_| random.chance(400)).map(Process::Agent);
    let broken: BTreeSet<Process> = members.chain(agents).collect();

    let kinds = [&KINDS[..], &ENDING_KINDS].concat();
    let has_ending_faults = random.chance(WITH_ENDING_FAULTS);
    let mut plan = Plan::new();
    for _ in 0..random.between(4, 12) {
        let kind = *random.pick(&kinds);
        let Some(step) = draw_fault(random, size, kind) else { continue };
        let is_chosen = step.is(&[&network::LATENCY]) || !broken.is_disjoint(&step.impaired());
        if is_chosen && step.is(&KINDS) {
            plan.push(PlannedFault { is_permanent: true, lasts: 0, ..step });
        } else if has_ending_faults {
            plan.push(step);
        }
    }
    plan.sort_by_key(|step| step.at);
    plan
}

/// Whether a plan with permanent faults may have a fault of this kind.
pub(crate) fn allows(step: &PlannedFault) -> bool {
    step.is(&KINDS) || step.is(&ENDING_KINDS)
}

/// The time at which the last fault begins or ends, apart from the end of the permanent ones.
pub(crate) fn last_change(plan: &Plan) -> Duration {
    Duration::from_millis(plan.iter().map(|step| step.at + step.lasts).max().unwrap_or(0))
}

/// The plan with the real durations of its permanent faults.
pub(crate) fn with_durations(plan: &Plan) -> Plan {
    let end = (last_change(plan) + SERVICE_DELAY + SERVICE_PERIOD).as_millis() as u64;
    let mut plan = plan.clone();
    for step in plan.iter_mut().filter(|step| step.is_permanent) {
        step.lasts = end - step.at;
    }
    plan
}

/// What the permanent faults of a plan leave of the cluster.
pub(crate) struct PermanentFaults(Plan);

impl PermanentFaults {
    /// `None` if all faults end.
    pub(crate) fn of(plan: &Plan) -> Option<Self> {
        let steps: Plan = plan.iter().filter(|step| step.is_permanent).cloned().collect();
        (!steps.is_empty()).then_some(Self(steps))
    }

    pub(crate) fn is_healthy(&self, process: Process) -> bool {
        !self.has(process, &KINDS)
    }

    /// Whether the agent is healthy, or only cut off from some members while it reaches a healthy
    /// one.
    pub(crate) fn can_be_served(&self, agent: Process, members: u16) -> bool {
        let own: Vec<_> = self.0.iter().filter(|step| step.impaired().contains(&agent)).collect();
        let is_reached = |member| {
            own.iter().all(|step| step.is(&[&network::CUT]) && !step.targets.contains(&member))
        };
        let mut members = (1..=members).map(Process::Member);
        own.is_empty() || members.any(|member| self.is_healthy(member) && is_reached(member))
    }

    /// Whether the process works at some moments, and not at others.
    pub(crate) fn is_intermittent(&self, process: Process) -> bool {
        self.has(process, &[&process::STARVE, &network::FLAP])
    }

    pub(crate) fn has_stalled_disk(&self, member: Process) -> bool {
        self.has(member, &[&disk::DISK_STALL])
    }

    pub(crate) fn is_powered_off(&self, agent: Process) -> bool {
        self.has(agent, &[&node::REBOOT])
    }

    /// Whether a majority of the members runs and is fully connected.
    pub(crate) fn leave_majority(&self, members: u16) -> bool {
        let is_intact = |subset: u32| {
            let is_in =
                |one: &Process| matches!(one, Process::Member(n) if subset >> (n - 1) & 1 == 1);
            let mut impaired = self.0.iter().map(PlannedFault::impaired);
            !impaired.any(|all| !all.is_empty() && all.iter().all(is_in))
        };
        (0..1_u32 << members).any(|set| set.count_ones() > u32::from(members / 2) && is_intact(set))
    }

    fn has(&self, process: Process, kinds: &[&Fault]) -> bool {
        self.0.iter().any(|step| step.is(kinds) && step.impaired().contains(&process))
    }
}

impl PlannedFault {
    pub(super) fn is(&self, kinds: &[&Fault]) -> bool {
        kinds.iter().any(|kind| kind.name == self.fault.name)
    }

    /// The processes that need not serve during this fault. A broken link between a node and a
    /// member counts against the node.
    fn impaired(&self) -> BTreeSet<Process> {
        if self.is(&[&network::LATENCY]) {
            return BTreeSet::new();
        }
        match self.targets.iter().find(|target| matches!(target, Process::Agent(_))) {
            Some(agent) => [*agent].into(),
            None => self.targets.iter().copied().collect(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_majority_must_run_and_be_connected() {
        for (faults, expected) in [
            (&["stop m1", "cut m2 n1", "latency m3 100"][..], true),
            (&["cut m1 m2", "cut m1 m3"], true),
            (&["stop m1", "cut m2 m3"], false),
            (&["stop m1", "pause m3"], false),
        ] {
            let read =
                |fault| PlannedFault::read(&format!("at 1s for ever {fault}")).expect("valid");
            let permanent = PermanentFaults(faults.iter().map(read).collect());
            assert_eq!(permanent.leave_majority(3), expected, "{faults:?}");
        }
    }
}
