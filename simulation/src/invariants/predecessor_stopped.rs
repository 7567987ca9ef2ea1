//! A machine never runs two pods of one name, or one container twice. Nor does it start a pod while
//! one that a recovery has lost still runs with the same claim. An agent keeps this order by
//! itself, so all containers of a run are judged, before and after each recovery.
use crate::adapters::machine::ContainerRun;
use crate::evidence::Evidence;
use crate::evidence::counterexample::{Counterexample, WithOnset as _};
use std::collections::BTreeMap;

pub(super) fn check(evidence: &Evidence) -> Result<(), Counterexample> {
    let lost_runs = evidence.recovery.iter().flat_map(|recovery| &recovery.lost_runs);
    let mut runs: Vec<&ContainerRun> = evidence.lives.iter().chain(lost_runs).collect();
    runs.sort_by_key(|run| (run.from, run.to.is_none(), run.to));

    let mut by_machine: BTreeMap<_, Vec<&ContainerRun>> = BTreeMap::new();
    for run in runs {
        let running = by_machine.entry(run.machine).or_default();
        running.retain(|earlier| earlier.to.is_none_or(|end| end > run.from));
        if let Some(earlier) = running.iter().find(|earlier| must_wait(evidence, run, earlier)) {
            return Err(format!(
                "{} ({}) started at {}, while {} ({}) ran on its machine until {:?}",
                run.pod, run.uid, run.from, earlier.pod, earlier.uid, earlier.to
            ))
            .at_time(run.from);
        }
        running.push(run);
    }
    Ok(())
}

fn must_wait(evidence: &Evidence, run: &ContainerRun, earlier: &ContainerRun) -> bool {
    if run.uid == earlier.uid {
        return run.container == earlier.container;
    }
    if run.pod == earlier.pod {
        return true;
    }

    // Pods that exist together may share a claim.
    let is_after_recovery = evidence.recovery.as_ref().is_some_and(|last| run.from > last.time);
    is_after_recovery
        && claims(evidence, run).any(|claim| claims(evidence, earlier).any(|other| other == claim))
        && is_lost(evidence, earlier)
        && !is_lost(evidence, run)
}

fn claims<'a>(evidence: &'a Evidence, run: &'a ContainerRun) -> impl Iterator<Item = &'a str> {
    let uses = evidence.volume_uses.iter().flat_map(|(_, uses)| uses);
    uses.filter(|used| used.pod == run.uid).map(|used| used.claim.as_str())
}

/// Whether the recovered cluster has never had the pod.
fn is_lost(evidence: &Evidence, run: &ContainerRun) -> bool {
    evidence.members.reference.events.iter().all(|event| event.object.uid.to_string() != run.uid)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::adapters::volumes::VolumeUse;
    use crate::evidence::RecoveryEvidence;
    use crate::invariants::api_example::{LogBuilder, pod, uid};

    #[test]
    fn a_start_beside_a_lost_pod_with_the_same_name_or_claim_is_found() {
        for (name, claim, end, is_allowed) in [
            ("d/db", "data", 5, true),
            ("d/db", "other", 6, false),
            ("d/other", "data", 6, false),
            ("d/other", "other", 6, true),
        ] {
            let mut evidence = LogBuilder::default().put("s", "pods", pod("db", "n1", 1)).build();
            let kept = uid(&evidence, "pods", "d", "db");
            let run = |uid: &str, pod: &str| ContainerRun {
                uid: uid.into(),
                pod: pod.into(),
                ..ContainerRun::default()
            };
            let used = |pod: &str, claim: &str| VolumeUse {
                pod: pod.into(),
                claim: claim.into(),
                ..VolumeUse::default()
            };
            evidence.lives = vec![ContainerRun { from: 5, ..run(&kept, "d/db") }];
            evidence.volume_uses =
                vec![("n1".into(), vec![used(&kept, "data"), used("lost", claim)])];
            let lost_runs = vec![ContainerRun { to: Some(end), ..run("lost", name) }];
            evidence.recovery = Some(RecoveryEvidence { lost_runs, ..RecoveryEvidence::default() });
            let result = check(&evidence).map_err(|found| found.text_at_time(5));
            assert_eq!(result.is_ok(), is_allowed, "{name} {claim} {end}");
        }
    }
}
