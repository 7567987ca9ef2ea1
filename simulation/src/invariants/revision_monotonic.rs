//! Revisions in the log have no gaps. The revisions of a member's process and of a watch never
//! decrease.
use crate::evidence::counterexample::{Counterexample, WithOnset as _, earliest};
use crate::evidence::log::LogEvidence;
use crate::evidence::log_calls::LogWatch;
use crate::world::clock::Timed;
use std::collections::BTreeMap;

pub(crate) fn check(evidence: &LogEvidence) -> Result<(), Counterexample> {
    let watches = evidence.history.watches.iter().map(check_watch);
    earliest(evidence, watches.chain([check_log(evidence), check_members(evidence)]))
}

/// Checks that the revisions have no gaps.
fn check_log(evidence: &LogEvidence) -> Result<(), Counterexample> {
    let (found, revision) = evidence.reference.begun;
    for (event, wanted) in evidence.reference.events.iter().skip(found).zip(revision + 1..) {
        if event.revision.0 != wanted {
            return Err(format!("the log's event number {wanted} has revision {}", event.revision))
                .at_revision(event.revision);
        }
    }
    Ok(())
}

/// Checks that no process publishes an older state than before.
fn check_members(evidence: &LogEvidence) -> Result<(), Counterexample> {
    let mut reached = BTreeMap::new();
    for sight in &evidence.history.observed_states {
        let here = (sight.index, sight.revision);
        let before = reached.insert((sight.member, sight.life), here).unwrap_or_default();
        if here.0 < before.0 || here.1 < before.1 {
            return Err(format!(
                "member {} went from {before:?} back to {here:?} at {} ns",
                sight.member.0, sight.time
            ))
            .at_time(sight.time);
        }
    }
    Ok(())
}

/// Checks that each batch continues after the previous one.
fn check_watch(watched: &LogWatch) -> Result<(), Counterexample> {
    let mut through = watched.from;
    let mut newest = watched.from;
    for Timed { time, value: batch } in &watched.batches {
        let first = batch.events.first().map_or(batch.through, |event| event.revision);
        if batch.through < through || first <= newest {
            return Err(format!(
                "watcher {} went from {newest} (through {through}) back to {first}",
                watched.client.0
            ))
            .at_time(*time);
        }
        through = batch.through;
        newest = batch.events.last().map_or(newest, |event| event.revision);
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::check;
    use crate::invariants::log_example;
    use model::revision::Revision;

    #[test]
    fn violations_are_found() {
        let good = log_example::evidence();
        assert_eq!(check(&good), Ok(()));
        let mut gap = good.clone();
        gap.reference.events.remove(1);
        assert!(
            check(&gap).is_err_and(|found| found.text_at_revision(3).contains("event number 2"))
        );
        let mut back = good.clone();
        let mut old = back.history.observed_states[0].clone();
        old.index = 1;
        old.time = 7;
        old.revision = Revision(0);
        back.history.observed_states.push(old);
        assert!(check(&back).is_err_and(|found| found.text_at_time(7).contains("back to")));
        let mut watcher = good;
        let first = watcher.history.watches[0].batches[0].clone();
        watcher.history.watches[0].batches.push(first);
        assert!(check(&watcher).is_err_and(|found| found.text_at_time(40).contains("watcher")));
    }
}
