//! An acknowledged command stays in the log with the returned outcome, and a command reported as
//! not applied is not in the log (Raft's leader completeness).
use crate::evidence::counterexample::{Counterexample, Timeline, WithOnset as _, earliest};
use crate::evidence::log::LogEvidence;
use crate::evidence::log_calls::{LogCall, LogOperation, LogResult};
use model::command::Outcome;

pub(crate) fn check(evidence: &LogEvidence) -> Result<(), Counterexample> {
    earliest(evidence, evidence.history.calls.iter().map(|call| check_call(evidence, call)))
}

/// A lost command counts from its acknowledgement, which was false if the command could be lost.
fn check_call(evidence: &LogEvidence, call: &LogCall) -> Result<(), Counterexample> {
    let LogOperation::Write(command) = &call.operation else { return Ok(()) };
    let ended = call.end.unwrap_or(call.begin);
    let subject = format!("client {}, command {:032x}", call.client.0, command.id.0);
    let placed = evidence.reference.commands.get(&command.id).and_then(|places| places.first());
    match (&call.result, placed) {
        (LogResult::Outcome(returned), None) => {
            Err(format!("{subject} returned {returned:?} but is not in the log")).at_time(ended)
        }
        (LogResult::Outcome(returned), Some((index, outcome))) if !same(returned, outcome) => {
            Err(format!(
                "{subject} returned {returned:?}, but the log at index {index} has {outcome:?}"
            ))
            .at_time(ended)
        }
        (LogResult::NotDone, Some((index, _))) => {
            let applied = Timeline::of(evidence).time_of(*index).unwrap_or(ended);
            Err(format!(
                "{subject} was reported as not applied, but is in the log at index {index}"
            ))
            .at_time(ended.max(applied))
        }
        _ => Ok(()),
    }
}

/// The outcome of a retry has the same revisions, but may omit the objects.
fn same(returned: &Outcome, logged: &Outcome) -> bool {
    match (returned, logged) {
        (
            Outcome::Done { first, last, objects },
            Outcome::Done { first: f, last: l, objects: o },
        ) => (first, last) == (f, l) && (objects.is_empty() || objects == o),
        _ => returned == logged,
    }
}

#[cfg(test)]
mod tests {
    use super::check;
    use crate::evidence::log_calls::LogResult;
    use crate::invariants::log_example;
    use model::command::Outcome;
    use model::revision::Revision;

    #[test]
    fn violations_are_found() {
        let good = log_example::evidence();
        assert_eq!(check(&good), Ok(()));
        let mut lost = good.clone();
        lost.reference.commands.clear();
        lost.history.calls.reverse();
        assert!(check(&lost).is_err_and(|found| found.text_at_time(15).contains("not in the log")));
        let mut other = good.clone();
        other.history.calls[0].result = LogResult::Outcome(Outcome::Done {
            first: Revision(9),
            last: Revision(9),
            objects: Vec::new(),
        });
        assert!(
            check(&other).is_err_and(|found| found.text_at_time(15).contains("the log at index"))
        );
        let mut denied = good;
        denied.history.calls[0].result = LogResult::NotDone;
        assert!(
            check(&denied)
                .is_err_and(|found| found.text_at_time(15).contains("reported as not applied"))
        );
    }
}
