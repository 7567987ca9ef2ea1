//! After a recovery no revision goes back, every watcher lists again, no node returns to an earlier
//! generation, and the former members stop. `convergence` shows that no node keeps a lost pod.
use crate::evidence::Evidence;
use crate::harness::addresses::WATCH_SELECTORS;

pub(super) fn check(evidence: &Evidence) -> Result<(), String> {
    let Some(recovery) = &evidence.recovery else { return Ok(()) };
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
    for watch in &recovery.old_watches {
        if let Some(event) = watch.seen.iter().find(|event| event.revision > floor) {
            return Err(format!("a watch from revision {} went on with {event:?}", watch.from));
        }
    }
    let open = evidence.watches.iter().filter(|watch| watch.left.is_none() && !watch.expired);
    if open.count() < WATCH_SELECTORS.len() {
        return Err("a watcher has not listed again".into());
    }
    for (node, saved) in &recovery.saved_generations {
        if !saved.is_sorted() || saved.last() > Some(&recovery.generation) {
            return Err(format!("node {node} has saved the generations {saved:?}"));
        }
    }
    match recovery.not_removed.as_slice() {
        [] => Ok(()),
        members => Err(format!("the former members {members:?} were not told of their removal")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::evidence::RecoveryEvidence;
    use crate::evidence::{ApiWatch, ReceivedEvent};

    #[test]
    fn each_broken_part_of_a_recovery_is_detected() {
        let good = || RecoveryEvidence {
            generation: 5,
            floor: 100,
            revision_before: 9,
            saved_generations: vec![("n1".into(), vec![5])],
            ..RecoveryEvidence::default()
        };
        let judge = |recovery, watchers: usize| {
            let watches = vec![ApiWatch::default(); watchers];
            check(&Evidence { recovery: Some(recovery), watches, ..Evidence::default() })
        };
        assert_eq!(judge(good(), 2), Ok(()));
        assert!(judge(good(), 1).is_err());

        let event = ReceivedEvent { what: "ADDED".into(), uid: "u".into(), revision: 101 };
        let continued = ApiWatch { seen: vec![event], ..ApiWatch::default() };
        for broken in [
            RecoveryEvidence { generation_before: 5, ..good() },
            RecoveryEvidence { revision_before: 100, ..good() },
            RecoveryEvidence { old_watches: vec![continued], ..good() },
            RecoveryEvidence { saved_generations: vec![("n1".into(), vec![5, 0])], ..good() },
            RecoveryEvidence { not_removed: vec!["m2".into()], ..good() },
        ] {
            assert!(judge(broken.clone(), 2).is_err(), "{broken:?}");
        }
    }
}
