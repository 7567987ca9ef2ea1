//! A command is applied at most once, because a retry with the same `id` returns the first outcome.
//!
//! Each written object contains its command's id, so the check does not depend on the store's
//! deduplication.
use crate::evidence::counterexample::{Counterexample, WithOnset as _, earliest};
use crate::evidence::log::LogEvidence;
use crate::evidence::log_calls::LogOperation;
use model::command::{CommandId, Outcome};
use model::watch_event::EventType;
use std::collections::{BTreeMap, BTreeSet};

pub(crate) fn check(evidence: &LogEvidence) -> Result<(), Counterexample> {
    let commands = evidence.reference.commands.iter();
    let outcomes = commands.map(|(id, places)| check_outcomes(*id, places));
    earliest(evidence, outcomes.chain([check_objects(evidence)]))
}

/// Checks that no command has changed an object twice.
fn check_objects(evidence: &LogEvidence) -> Result<(), Counterexample> {
    // Only the objects of the workload `log` contain the id of their command.
    let commands = evidence.history.calls.iter().filter_map(|call| match &call.operation {
        LogOperation::Write(command) => Some(command),
        LogOperation::Read(_) => None,
    });
    let keys: BTreeSet<_> =
        commands.flat_map(|command| &command.writes).map(|write| &write.key).collect();
    let events = evidence.reference.events.iter().filter(|event| keys.contains(&event.object.key));
    let mut tokens = BTreeMap::new();
    for event in events.filter(|event| event.event_type != EventType::Deleted) {
        let value = event.object.value();
        let token = value["data"]["token"].as_str().unwrap_or_default().to_owned();
        let token_and_key = (token, event.object.key.clone());
        if let Some(before) = tokens.insert(token_and_key.clone(), event.revision) {
            return Err(format!(
                "command {} changed {} at revisions {before} and {}",
                token_and_key.0, token_and_key.1, event.revision
            ))
            .at_revision(event.revision);
        }
    }
    Ok(())
}

/// Checks that each occurrence of a command in the log has the outcome of the first.
fn check_outcomes(id: CommandId, places: &[(u64, Outcome)]) -> Result<(), Counterexample> {
    let mut revisions = places.iter().map(|(index, outcome)| match outcome {
        Outcome::Done { first, last, .. } => (*index, Some((*first, *last))),
        Outcome::Refused { .. } => (*index, None),
    });
    let Some((index, first)) = revisions.next() else { return Ok(()) };
    if let Some((again, other)) = revisions.find(|(_, revisions)| *revisions != first) {
        return Err(format!(
            "command {:032x} has outcome {first:?} at index {index} and {other:?} at {again}",
            id.0
        ))
        .at_index(again);
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::check;
    use crate::invariants::log_example;
    use model::command::Outcome;
    use model::revision::Revision;
    use std::sync::Arc;

    #[test]
    fn violations_are_found() {
        let good = log_example::evidence();
        assert_eq!(check(&good), Ok(()));
        let mut twice = good.clone();
        let mut again = (*twice.reference.events[0]).clone();
        again.revision = Revision(99);
        twice.reference.events.push(Arc::new(again));
        assert!(
            check(&twice)
                .is_err_and(|found| found.text_at_revision(99).contains("at revisions 1 and 99"))
        );
        let mut other = good;
        let places = other.reference.commands.values_mut().next().expect("a command");
        places.push((
            9,
            Outcome::Done { first: Revision(7), last: Revision(7), objects: Vec::new() },
        ));
        assert!(check(&other).is_err_and(|found| found.text_at_index(9).contains("has outcome")));
    }
}
