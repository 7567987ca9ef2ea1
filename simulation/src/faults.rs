//! The list of fault kinds, and fault plans. A plan is drawn before the run, printed as text with a
//! failure, and reduced by the minimizer.
//!
//! A kind of fault is a [`Fault`] with three functions: one draws its targets, one begins it, and
//! one undoes it. The last two act through the trait `FaultTarget`, which the harness implements. A
//! [`PlannedFault`] gives a kind its time and targets, as in `at 3s for 500ms cut m1 n2`.
//!
//! Each seed uses only some of the kinds. Faults may overlap, so undoing one can also undo a part
//! of another. `run.rs` then begins the rest of that other fault again.
mod certificates;
mod clocks;
mod cloud;
mod disk;
mod fault;
mod migration;
mod network;
mod node;
mod node_network;
mod offline;
pub(crate) mod permanent;
mod process;
mod recovery;
mod versions;
mod webhook;

use super::scenario::size::Size;
use super::scenario::units::millis;
use crate::world::random::RandomStream;
pub(crate) use certificates::ROTATE_AUTHORITY;
pub(crate) use clocks::WRONG_CLOCKS;
pub(crate) use disk::DAMAGED_HISTORY;
pub use disk::IGNORED_FSYNC_UNREPLACED;
pub(crate) use fault::draw_fault;
pub(crate) use fault::{AGENTS, Disaster, FaultTarget, MEMBERS_MIN, REPLACEMENT_OFFSET};
pub use fault::{Fault, Plan, PlannedFault, Process};
pub(crate) use migration::{MIGRATE_ALL, MIGRATE_ONE};
pub(crate) use node::SHUTDOWN;
pub(crate) use node_network::TAKEN_PORT;
pub(crate) use process::{CLOCK_JUMP, SUSPEND};
use serde::{Deserialize, Serialize};
pub(crate) use versions::ROLLING_UPGRADE;

/// The faults that move a wall clock.
pub(crate) const MOVE_CLOCKS: [&Fault; 3] =
    [&WRONG_CLOCKS, &CLOCK_JUMP, &certificates::LONG_POWER_OFF];

/// All kinds. Add new kinds at the end, so that existing seeds keep their plans.
pub const ALL: [&Fault; 70] = [
    &process::STOP,
    &process::CRASH,
    &process::POWER_LOSS,
    &node::REBOOT,
    &process::PAUSE,
    &network::CUT,
    &network::ISOLATE,
    &disk::DISK_STALL,
    &network::PACKET_LOSS,
    &network::SLOW_NETWORK,
    &process::CRASH_AT_WRITE,
    &process::SUSPEND,
    &disk::DISK_FULL,
    &process::CLOCK_JUMP,
    &process::REPLACE,
    &disk::BIT_ROT,
    &disk::MISDIRECTED_WRITE,
    &disk::IGNORED_FSYNC,
    &network::ADDRESS_CHANGE,
    &network::PARTITION,
    &network::FLAP,
    &network::NETWORK_OUTAGE,
    &process::CRASH_AT_AWAIT,
    &process::STALLED_WATCHERS,
    &node::REINSTALL,
    &node::FAILING_VOLUMES,
    &node::NO_POD_NETWORK,
    &node_network::NO_UPDATES,
    &node_network::FLUSH_RULES,
    &node_network::PORT_TAKEN,
    &node::FULL_VOLUMES,
    &node::HUNG_VOLUMES,
    &offline::REBOOT_ISOLATED,
    &offline::BAD_STATE_FILE,
    &node::FAILING_NETWORK_PLUGIN,
    &node::LOST_VOLUME_REPLIES,
    &cloud::THROTTLED,
    &cloud::LOST_REPLIES,
    &cloud::LATE_CALLS,
    &cloud::STALE_LISTS,
    &cloud::UNLISTED_MACHINE,
    &cloud::REPLACED_MACHINE,
    &cloud::LOST_MACHINE,
    &cloud::LOST_LOAD_BALANCERS,
    &cloud::ZONE_DOWN,
    &webhook::SLOW,
    &webhook::DOWN,
    &webhook::WRONG,
    &webhook::INCONSISTENT,
    &versions::ROLLING_UPGRADE,
    &clocks::WRONG_CLOCKS,
    &disk::DAMAGED_HISTORY,
    &recovery::LOST_MAJORITY,
    &recovery::DAMAGED_SURVIVOR,
    &recovery::RESTORE,
    &certificates::LONG_POWER_OFF,
    &certificates::ROTATE_AUTHORITY,
    &node::SHUTDOWN,
    &migration::MIGRATE_ONE,
    &migration::MIGRATE_ALL,
    &disk::SHARED_DISK,
    &network::HOLD,
    &network::LATENCY,
    &network::NO_SEND,
    &network::NO_RECEIVE,
    &process::STARVE,
    &disk::DELETED_FILE,
    &recovery::OLD_BACKUP,
    &recovery::DAMAGED_BACKUP,
    &recovery::DRILL,
];

/// The name of the workload that gives the cluster a cloud provider.
pub(crate) const CLOUD_WORKLOAD: &str = "cloud";
/// The name of the workload that configures admission webhooks.
pub(crate) const WEBHOOKS_WORKLOAD: &str = "webhooks";

/// Enough draws for a kind to produce every combination of members and agents that it supports.
const SAMPLE_DRAWS: u64 = 64;

/// Looks up a kind by its name.
#[must_use]
pub fn find(name: &str) -> Option<&'static Fault> {
    ALL.into_iter().find(|fault| fault.name == name)
}

/// Draws a plan from a random subset of `kinds`. Some seeds get an empty plan.
#[must_use]
pub fn draw(random: &mut RandomStream, size: Size, kinds: &[&'static Fault]) -> Plan {
    // Each kind has its own stream, so a new kind changes only the seeds that select it.
    let base = random.bits();
    let has = |fault: &&'static Fault| RandomStream::new(base, fault.name).chance(fault.rate);
    let kinds: Vec<&'static Fault> = kinds.iter().copied().filter(has).collect();
    if kinds.is_empty() || random.chance(50) {
        return Plan::new();
    }
    let millis_per_fault = if size.members_only() { 600 } else { 2_000 };
    let count = random.between(1, (size.fault_phase_millis / millis_per_fault).max(2));
    let mut plan: Plan = (0..count)
        .filter_map(|_| {
            let fault = *random.pick(&kinds);
            draw_fault(random, size, fault)
        })
        .collect();
    plan.sort_by_key(|step| step.at);
    plan
}

/// Draws an outage of all nodes that begins with the end of the fault phase. It outlasts the pods'
/// default toleration of five minutes, and each node returns at another time.
pub(crate) fn draw_long_outage(random: &mut RandomStream, size: Size) -> Plan {
    let fault = *random.pick(&[&network::ISOLATE, &node::REBOOT]);
    let outage_of = |number| PlannedFault {
        at: size.fault_phase_millis,
        lasts: random.between(360, 540) * 1_000,
        is_permanent: false,
        fault,
        targets: vec![Process::Agent(number)],
        amount: 0,
    };
    (1..=size.nodes).map(outage_of).collect()
}

impl PlannedFault {
    /// Parses a line as `Display` writes it: `at 3s for 500ms cut m1 n2`,
    /// `at 0s for 9s packet-loss 120`, `at 1s for ever stop m1`.
    ///
    /// # Errors
    /// If the syntax is wrong, or the targets or the amount do not suit the kind.
    pub fn read(line: &str) -> Result<Self, String> {
        let form = "say `at TIME for TIME FAULT [m1 n2 …] [AMOUNT]`";
        let words: Vec<&str> = line.split_whitespace().collect();
        let ["at", at, "for", lasts, name, rest @ ..] = words.as_slice() else {
            return Err(form.into());
        };
        let names = || ALL.map(|fault| fault.name).join(", ");
        let fault = find(name).ok_or_else(|| format!("there is no fault `{name}`: {}", names()))?;
        let mut targets = Vec::new();
        let mut amount = 0;
        for word in rest {
            match (Process::read(word), word.parse()) {
                (Some(process), _) => targets.push(process),
                (None, Ok(number)) => amount = number,
                (None, Err(_)) => {
                    return Err(format!(
                        "`{word}` is neither a process (m1, n2) nor a number; {form}"
                    ));
                }
            }
        }
        let is_permanent = *lasts == "ever";
        let lasts = if is_permanent { 0 } else { millis(lasts)? };
        Self { at: millis(at)?, lasts, is_permanent, fault, targets, amount }.validate()
    }

    /// Checks that a parsed line suits its kind of fault: in its duration, in the number and the
    /// types of its targets, and in its amount.
    ///
    /// A kind does not declare which targets it takes. This function finds that out by letting the
    /// kind draw targets, so a file can name only the forms that a seed could produce.
    fn validate(self) -> Result<Self, String> {
        let wanted = self.fault.target_count(Size::default()).unwrap_or(0);
        let name = self.fault.name;
        let amount_max = self.fault.amount_max;
        if self.is_permanent && !self.is(&permanent::KINDS) {
            let kinds = permanent::KINDS.map(|kind| kind.name).join(", ");
            return Err(format!(
                "`{name}` cannot last for ever: give a time, or use one of {kinds}"
            ));
        }
        if self.targets.len() != wanted {
            return Err(format!(
                "`{name}` needs {wanted} processes, but the line names {}",
                self.targets.len()
            ));
        }

        // Some draw must have members and agents at the same positions as the line. For example,
        // `reboot m1` is refused, because that kind draws only agents.
        let members = |targets: &[Process]| {
            targets.iter().map(|target| matches!(target, Process::Member(_))).collect::<Vec<_>>()
        };
        let sample =
            |seed: u64| (self.fault.draw)(&mut RandomStream::new(seed, "form"), Size::default());
        if wanted > 0
            && !(0..SAMPLE_DRAWS)
                .filter_map(sample)
                .any(|(targets, _)| members(&targets) == members(&self.targets))
        {
            return Err(format!(
                "`{name}` does not apply to this type of process: members are m1, m2, …, nodes are \
                 n1, n2, …"
            ));
        }
        if self.targets.iter().enumerate().any(|(at, process)| self.targets[..at].contains(process))
        {
            return Err(format!("`{name}` names one process twice"));
        }
        if self.amount > amount_max {
            return Err(format!(
                "the amount {} is too large for `{name}`: use at most {amount_max}",
                self.amount
            ));
        }
        Ok(self)
    }
}

impl Fault {
    /// Returns the workload without which the fault has no target, if there is one.
    #[must_use]
    pub fn workload(&self) -> Option<&'static str> {
        let is_in = |faults: &[&Self]| faults.iter().any(|fault| fault.name == self.name);
        let of_cloud = is_in(&cloud::ALL).then_some(CLOUD_WORKLOAD);
        of_cloud.or_else(|| is_in(&webhook::ALL).then_some(WEBHOOKS_WORKLOAD))
    }

    /// Returns the number of processes that the fault names, or `None` if it is impossible in a
    /// cluster of this size.
    pub(crate) fn target_count(&self, size: Size) -> Option<usize> {
        (self.draw)(&mut RandomStream::new(0, "form"), size).map(|(targets, _)| targets.len())
    }
}

impl Serialize for PlannedFault {
    fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

impl<'de> Deserialize<'de> for PlannedFault {
    fn deserialize<D: serde::Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        Self::read(&String::deserialize(deserializer)?).map_err(serde::de::Error::custom)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeSet;

    #[test]
    fn every_kind_is_drawn_and_parses_as_it_is_printed() {
        let mut kinds = BTreeSet::new();
        for seed in 0..300 {
            let plan = draw(&mut RandomStream::new(seed, "whole plan"), Size::default(), &ALL);
            assert!(plan.is_sorted_by_key(|step| step.at));
            for step in plan {
                assert_eq!(PlannedFault::read(&step.to_string()), Ok(step.clone()));
                assert!((step.fault.lasts.0..=step.fault.lasts.1).contains(&step.lasts), "{step}");
                assert!(
                    step.targets.iter().all(|process| process.within(Size::default())),
                    "{step}"
                );
                kinds.insert(step.fault.name);
                assert!(step.targets.len() < 2 || step.targets[0] != step.targets[1], "{step}");
            }
        }
        assert_eq!(kinds.len(), ALL.len(), "{kinds:?}");
    }

    #[test]
    fn bad_lines_are_refused() {
        for line in [
            "",
            "at",
            "at 1s for 2s",
            "at 1s for 2s melt m1",
            "at x for 2s stop m1",
            "at 1s for 2s stop",
            "at 1s for 2s stop q1",
            "at 1s for 2s cut m1",
            "at 1s for 2s cut n1 n2",
            "at 1s for 2s disk-stall n1",
            "at 1s for 2s failing-volumes m1",
            "at 1s for 2s stop m0",
            "at 1s for ever power-loss",
            "at 99999999999999999999h for 2s stop m1",
        ] {
            assert!(PlannedFault::read(line).is_err(), "{line}");
        }
    }

    #[test]
    fn a_fault_that_is_applied_again_ends_as_planned() {
        let read = |line| PlannedFault::read(line).expect("a valid line");
        let stall = read("at 1s for 20s disk-stall m1");
        let rest = stall.rest_after(&read("at 5s for 10s isolate m1"));
        assert_eq!(rest, Some(read("at 15s for 6s disk-stall m1")));
        assert_eq!(stall.rest_after(&read("at 5s for 10s isolate m2")), None);
    }

    #[test]
    fn clusters_without_nodes_get_every_kind_that_needs_no_node() {
        let size = Size { nodes: 0, ..Size::default() };
        let plans: Vec<Plan> =
            (0..300).map(|seed| draw(&mut RandomStream::new(seed, "plan"), size, &ALL)).collect();
        assert!(plans.iter().any(Vec::is_empty), "some seeds have no faults");
        let mut kinds = BTreeSet::new();
        for plan in plans {
            assert!(plan.is_sorted_by_key(|step| step.at));
            let text = serde_json::to_string(&plan).expect("a plan serializes");
            assert_eq!(serde_json::from_str::<Plan>(&text).expect("a plan parses"), plan);
            for step in plan {
                kinds.insert(step.fault.name);
                assert!(step.targets.iter().all(|process| process.within(size)), "{step}");
                assert!(step.targets.len() < 2 || step.targets[0] != step.targets[1], "{step}");
            }
        }
        assert_eq!(kinds.len(), 33, "{kinds:?}");
    }
}
