//! Judges a run of which only the outside is known: what clients of real processes were told, and the logs that the processes left. By the
//! same invariants as simulated runs, from the same evidence; what only a twin can see is left empty there, and asked of nobody.
use super::evidence::Evidence;
use super::evidence::commands;
use super::invariants;
use crate::evidence::log::Violation;

/// Folds the logs, and tells everything that does not hold.
#[must_use]
pub fn judge(evidence: &mut Evidence) -> Vec<Violation> {
    evidence.members.fold();
    evidence.deeds = commands::read(&evidence.members);
    invariants::check(evidence)
}
