//! What must hold of every run, a property a file, each with its source and with a test that breaks it on purpose. An
//! invariant reads evidence and names what it found; it repairs nothing and excuses nothing.

use crate::evidence::log::{LogEvidence, Violation};
use crate::invariants::availability;
use crate::invariants::command_applied_once;
use crate::invariants::durability;
use crate::invariants::log_linearizable;
use crate::invariants::log_matching;
use crate::invariants::log_watch;
use crate::invariants::no_panic_no_livelock;
use crate::invariants::revision_monotonic;
use crate::invariants::state_machine_safety;

/// A property: what it found if it did not hold.
pub type Invariant = fn(&LogEvidence) -> Result<(), String>;

/// All of them, the most telling first: a panic explains what follows from it.
pub const ALL: [(&str, Invariant); 9] = [
    ("sound", no_panic_no_livelock::check),
    ("one log", log_matching::check),
    ("one state", state_machine_safety::check),
    ("durable", durability::check),
    ("once", command_applied_once::check),
    ("forward", revision_monotonic::check),
    ("linearizable", log_linearizable::check),
    ("watch", log_watch::check),
    ("calm", availability::check),
];

/// Every violation.
#[must_use]
pub fn check(evidence: &LogEvidence) -> Vec<Violation> {
    ALL.iter().filter_map(|(name, check)| Some(Violation::new(name, check(evidence).err()?))).collect()
}

/// Those that hold of members under any load: not those that know the workload of simulated clients.
pub(crate) fn members(evidence: &LogEvidence) -> Vec<Violation> {
    let general = |name: &str| !matches!(name, "once" | "linearizable" | "durable" | "watch");
    let checks = ALL.iter().filter(|(name, _)| general(name));
    checks.filter_map(|(name, check)| Some(Violation::new(name, check(evidence).err()?))).collect()
}
