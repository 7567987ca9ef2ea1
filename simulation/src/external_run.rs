//! Applies the simulator's invariants to a run of real processes, using the clients' history and
//! the members' logs. Evidence that only a simulation can collect stays empty.
use super::evidence::Evidence;
use super::evidence::commands;
use super::invariants;
use crate::evidence::api_calls::ApiCall;
use crate::evidence::violation::Violation;
use crate::world::clock::Timed;
use model::revision::Revision;

/// Folds the logs and returns all violations. A revision is dated by the first response that
/// shows it or a later one.
#[must_use]
pub fn judge(evidence: &mut Evidence) -> Vec<Violation> {
    evidence.members.fold();
    evidence.commands = commands::read(&evidence.members);
    evidence.members.returned_revisions =
        evidence.api_calls.iter().filter_map(returned_revision).collect();
    invariants::check(evidence)
}

/// Returns the revision of the returned object or list, with the time of the response.
fn returned_revision(call: &ApiCall) -> Option<Timed<Revision>> {
    let revision = call.answer["metadata"]["resourceVersion"].as_str()?.parse().ok()?;
    Some(Timed { time: call.end, value: Revision(revision) })
}
