//! Log calls are linearizable in the order of the log (Herlihy and Wing, "Linearizability").
//!
//! The index gives the order, so no search is needed. A call must not have a higher index than a
//! call that began after it ended, and a read must return exactly the state at its index.
use crate::evidence::counterexample::{Counterexample, WithOnset as _, earliest};
use crate::evidence::log::LogEvidence;
use crate::evidence::log_calls::{LogCall, LogOperation, LogResult};
use crate::world::clock::Nanos;

struct IndexedCall<'a> {
    call: &'a LogCall,
    index: u64,
    /// A write has an index of its own; a read shares that of the last entry it saw.
    write: bool,
}

pub(crate) fn check(evidence: &LogEvidence) -> Result<(), Counterexample> {
    let mut positioned = Vec::new();
    let mut results = Vec::new();
    for call in &evidence.history.calls {
        match (&call.operation, &call.result) {
            (LogOperation::Write(command), _) => {
                // A command with an unknown outcome is checked too if it is in the log.
                let position =
                    evidence.reference.commands.get(&command.id).and_then(|places| places.first());
                positioned.extend(position.map(|(index, _)| IndexedCall {
                    call,
                    index: *index,
                    write: true,
                }));
            }
            (LogOperation::Read(_), LogResult::Read(found)) => {
                positioned.push(IndexedCall { call, index: found.index, write: false });
                results.push(check_read(evidence, call).at_time(answered(call)));
            }
            _ => {}
        }
    }
    results.push(check_order(evidence, positioned));
    earliest(evidence, results)
}

/// Returns the time of the response. A call without one can be wrong only by taking effect before
/// it began.
fn answered(call: &LogCall) -> Nanos {
    call.end.unwrap_or(call.begin)
}

fn check_read(evidence: &LogEvidence, call: &LogCall) -> Result<(), String> {
    let (LogOperation::Read(key), LogResult::Read(found)) = (&call.operation, &call.result) else {
        return Ok(());
    };
    let view = evidence.reference.at(found.index);
    if (view.revision(), view.hash(), view.get_key(key))
        == (found.revision, found.hash, found.object.as_ref())
    {
        return Ok(());
    }
    Err(format!(
        "client {} read {key} at index {}: found {:?} at revision {}, the log says {:?} at {}",
        call.client.0,
        found.index,
        found.object,
        found.revision,
        view.get_key(key),
        view.revision()
    ))
}

fn check_order(
    evidence: &LogEvidence,
    positioned: Vec<IndexedCall<'_>>,
) -> Result<(), Counterexample> {
    let mut ends: Vec<(Nanos, &IndexedCall<'_>)> =
        positioned.iter().filter_map(|position| Some((position.call.end?, position))).collect();
    ends.sort_by_key(|(end, _)| *end);
    let mut begins: Vec<&IndexedCall<'_>> = positioned.iter().collect();
    begins.sort_by_key(|position| position.call.begin);
    let mut ends = ends.into_iter().peekable();
    let mut highest: Option<(Nanos, &IndexedCall<'_>)> = None;
    let mut results = Vec::new();
    for position in begins {
        while let Some((end, ended)) = ends.next_if(|(end, _)| *end < position.call.begin) {
            if highest.is_none_or(|(_, highest)| ended.index > highest.index) {
                highest = Some((end, ended));
            }
        }
        let Some((end, before)) = highest else { continue };
        if position.index < before.index || (position.write && position.index == before.index) {
            let text = format!(
                "client {} began at {} ns and took effect at index {}, but client {} had ended at \
                 {end} ns with index {}",
                position.call.client.0,
                position.call.begin,
                position.index,
                before.call.client.0,
                before.index
            );
            results.push(Err(text).at_time(answered(position.call)));
        }
    }
    earliest(evidence, results)
}

#[cfg(test)]
mod tests {
    use super::check;
    use crate::evidence::log_calls::LogResult;
    use crate::invariants::log_example;

    #[test]
    fn violations_are_found() {
        let good = log_example::evidence();
        assert_eq!(check(&good), Ok(()));
        let mut stale = good.clone();
        // Make the example's final read stale: it returns the state before the last write.
        let call = stale.history.calls.last_mut().expect("a read");
        let LogResult::Read(found) = &mut call.result else { panic!("the last call is a read") };
        let past = stale.reference.at(found.index - 1);
        found.index = past.index();
        found.revision = past.revision();
        found.hash = past.hash();
        found.object = past.get("configmaps", "b", "k1").cloned();
        assert!(check(&stale).is_err_and(|found| found.text_at_time(110).contains("had ended")));
        let mut wrong = good.clone();
        let call = wrong.history.calls.last_mut().expect("a read");
        let LogResult::Read(found) = &mut call.result else { panic!("the last call is a read") };
        found.object = None;
        assert!(check(&wrong).is_err_and(|found| found.text_at_time(110).contains("the log says")));
        let mut early = good;
        let first = early.history.calls[0].clone();
        early.history.calls[0].begin = first.end.expect("the call has ended") + 1_000_000;
        early.history.calls[0].end = None;
        assert!(
            check(&early)
                .is_err_and(|found| found.text_at_time(1_000_015).contains("took effect at index"))
        );
    }
}
