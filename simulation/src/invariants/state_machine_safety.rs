//! Every observed state of a member equals the fold of the committed log up to its index, also
//! after restarts (Raft's state machine safety).
use crate::evidence::counterexample::{Counterexample, WithOnset as _};
use crate::evidence::log::LogEvidence;
use std::collections::BTreeMap;

pub(crate) fn check(evidence: &LogEvidence) -> Result<(), Counterexample> {
    let first_index = evidence.begun.view().index();
    let mut seen = BTreeMap::new();
    for sight in &evidence.history.observed_states {
        let state = (sight.revision, sight.hash);
        let subject =
            format!("member {} in incarnation {} at {} ns", sight.member.0, sight.life, sight.time);
        let before = seen.entry(sight.index).or_insert_with(|| (state, subject.clone()));
        if before.0 != state {
            return Err(format!(
                "two states at index {}: {subject} shows {state:?}, {} showed {:?}",
                sight.index, before.1, before.0
            ))
            .at_time(sight.time);
        }
        if sight.index > evidence.reference.last {
            return Err(format!(
                "{subject} shows index {}, the committed log ends at {}",
                sight.index, evidence.reference.last
            ))
            .at_time(sight.time);
        }
        // A member that joins after a recovery, or in a run from a backup, first applies older
        // entries. The reference begins after those, so only the members are compared there.
        if sight.index < first_index {
            continue;
        }
        let fold = evidence.reference.at(sight.index);
        if (fold.revision(), fold.hash()) != state {
            return Err(format!(
                "{subject} shows {state:?} at index {}, the log folds to {:?}",
                sight.index,
                (fold.revision(), fold.hash())
            ))
            .at_time(sight.time);
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::check;
    use crate::evidence::log_calls::ObservedState;
    use crate::invariants::log_example;
    use crate::world::trace::Node;
    use store::view::StateHash;

    #[test]
    fn violations_are_found() {
        let good = log_example::evidence();
        assert_eq!(check(&good), Ok(()));
        let mut differs = good.clone();
        differs.history.observed_states[1].hash = StateHash(7);
        differs.history.observed_states[1].time = 2;
        assert!(check(&differs).is_err_and(|found| found.text_at_time(2).contains("index")));
        let mut ahead = good.clone();
        ahead.history.observed_states[0].index = 99;
        assert!(check(&ahead).is_err_and(|found| found.text_at_time(1).contains("log ends at")));
        let mut wrong = good;
        wrong.history.observed_states.truncate(1);
        wrong.history.observed_states[0].hash = StateHash(7);
        assert!(check(&wrong).is_err_and(|found| found.text_at_time(1).contains("folds to")));
    }

    #[test]
    fn states_before_the_reference_are_compared_only_between_members() {
        let mut evidence = log_example::evidence();
        let early = evidence.reference.at(2);
        for record in &evidence.logs[0].records[..3] {
            if let Some(entry) = &record.entry {
                store::apply::apply(&mut evidence.begun, record.index, entry);
            }
        }
        for log in &mut evidence.logs {
            log.records.drain(..3);
        }
        evidence.fold();
        let sight = ObservedState {
            time: 1,
            member: Node(1),
            life: 1,
            index: 2,
            revision: early.revision(),
            hash: early.hash(),
        };
        let other = ObservedState { member: Node(2), hash: StateHash(7), ..sight };
        evidence.history.observed_states = vec![sight];
        assert_eq!(check(&evidence), Ok(()));
        evidence.history.observed_states.push(other);
        assert!(check(&evidence).is_err_and(|found| found.text_at_time(1).contains("two states")));
    }
}
