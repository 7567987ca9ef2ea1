//! After a recovery no revision goes back, every watcher lists again, no node returns to an earlier
//! generation, and the former members stop. `convergence` shows that no node keeps a lost pod.
use crate::evidence::counterexample::{Counterexample, WithOnset as _, earliest};
use crate::evidence::{Evidence, RecoveryEvidence};
use crate::harness::addresses::WATCH_SELECTORS;
use crate::world::clock::Timed;

pub(super) fn check(evidence: &Evidence) -> Result<(), Counterexample> {
    let Some(recovery) = &evidence.recovery else { return Ok(()) };
    let mut results = vec![check_outcome(evidence, recovery).at_time(recovery.time)];
    for watch in &recovery.old_watches {
        let continued = watch.seen.iter().find(|event| event.value.revision > recovery.floor);
        if let Some(Timed { time, value: event }) = continued {
            let text = format!("a watch from revision {} went on with {event:?}", watch.from);
            results.push(Err(text).at_time(*time));
        }
    }
    for (node, saved) in &recovery.saved_generations {
        let mut generations = Vec::new();
        for Timed { time, value: generation } in saved {
            generations.push(*generation);
            if !generations.is_sorted() || *generation > recovery.generation {
                let text = format!("node {node} has saved the generations {generations:?}");
                results.push(Err(text).at_time(*time));
            }
        }
    }
    earliest(&evidence.members, results)
}

/// Checks what the recovery has chosen, and what has been due ever since.
fn check_outcome(evidence: &Evidence, recovery: &RecoveryEvidence) -> Result<(), String> {
    let floor = recovery.floor;
    let before = recovery.revision_before;
    if before >= floor {
        return Err(format!("the floor is {floor}, but the cluster had reached revision {before}"));
    }
    let generation = recovery.generation;
    let before = recovery.generation_before;
    if generation <= before {
        return Err(format!("generation {generation} follows generation {before}"));
    }
    let open =
        evidence.watches.iter().filter(|watch| watch.left.is_none() && watch.expired_at.is_none());
    if open.count() < WATCH_SELECTORS.len() {
        return Err("a watcher has not listed again".into());
    }
    match recovery.not_removed.as_slice() {
        [] => Ok(()),
        members => Err(format!("the former members {members:?} were not told of their removal")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::evidence::{ApiWatch, ReceivedEvent};

    #[test]
    fn each_broken_part_of_a_recovery_is_detected() {
        let saved = |time, value| Timed { time, value };
        let good = || RecoveryEvidence {
            time: 10,
            generation: 5,
            floor: 100,
            revision_before: 9,
            saved_generations: vec![("n1".into(), vec![saved(20, 5)])],
            ..RecoveryEvidence::default()
        };
        let judge = |recovery, watchers: usize| {
            let watches = vec![ApiWatch::default(); watchers];
            check(&Evidence { recovery: Some(recovery), watches, ..Evidence::default() })
        };
        assert_eq!(judge(good(), 2), Ok(()));
        assert!(judge(good(), 1).is_err());

        let event = ReceivedEvent { what: "ADDED".into(), uid: "u".into(), revision: 101 };
        let continued =
            ApiWatch { seen: vec![Timed { time: 15, value: event }], ..ApiWatch::default() };
        let went_back = vec![("n1".into(), vec![saved(20, 5), saved(30, 0)])];
        let cases = [
            RecoveryEvidence { generation_before: 5, ..good() },
            RecoveryEvidence { revision_before: 100, ..good() },
            RecoveryEvidence { old_watches: vec![continued], ..good() },
            RecoveryEvidence { saved_generations: went_back, ..good() },
            RecoveryEvidence { not_removed: vec!["m2".into()], ..good() },
        ];
        for (broken, time) in cases.into_iter().zip([10, 10, 15, 30, 10]) {
            let result = judge(broken.clone(), 2).map_err(|found| found.text_at_time(time));
            assert!(result.is_err(), "{broken:?}");
        }
    }
}
