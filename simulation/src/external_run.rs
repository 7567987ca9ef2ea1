//! Applies the simulator's invariants to a run of real processes, using the clients' history and
//! the members' logs. Evidence that only a simulation can collect stays empty.
use super::evidence::Evidence;
use super::evidence::commands;
use super::invariants;
use crate::evidence::log::Violation;

/// Folds the logs and returns all violations.
#[must_use]
pub fn judge(evidence: &mut Evidence) -> Vec<Violation> {
    evidence.members.fold();
    evidence.commands = commands::read(&evidence.members);
    invariants::check(evidence)
}
