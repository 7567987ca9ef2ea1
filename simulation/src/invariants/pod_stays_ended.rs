//! No container of a pod starts after its node has reported the pod's end, whatever the node's
//! state file holds. The cluster reuses the pod's resources and name from then on.
//!
//! A running node may not have heard of a forced deletion. But a machine that boots after it starts
//! no container of a StatefulSet's pod, because that is how an operator fences a dead node.
use crate::evidence::Evidence;
use crate::evidence::counterexample::{Counterexample, WithOnset as _, earliest};
use crate::evidence::pods::deletions;
use model::watch_event::EventType;
use std::collections::BTreeMap;

pub(super) fn check(evidence: &Evidence) -> Result<(), Counterexample> {
    earliest(&evidence.members, [check_reported(evidence), check_fenced(evidence)])
}

fn check_fenced(evidence: &Evidence) -> Result<(), Counterexample> {
    let of_sets = deletions(evidence, "pods").filter(|(pod, _)| {
        pod.facet.controller().is_some_and(|owner| &*owner.kind == "StatefulSet")
    });
    let deleted: BTreeMap<_, _> = of_sets.map(|(pod, time)| (pod.uid.to_string(), time)).collect();
    let revived = evidence.lives.iter().filter_map(|life| {
        let time = deleted.get(&life.uid).filter(|time| **time < life.booted)?;
        Some((life, time))
    });
    let Some((life, time)) = revived.min_by_key(|(life, _)| life.from) else { return Ok(()) };
    Err(format!(
        "{} was gone at {time}, but its machine booted at {} and started it at {}",
        life.pod, life.booted, life.from
    ))
    .at_time(life.from)
}

fn check_reported(evidence: &Evidence) -> Result<(), Counterexample> {
    let reports =
        evidence.commands.iter().filter(|command| command.actor.starts_with("system:node:"));
    let changes = reports
        .flat_map(|command| &command.changes)
        .filter(|change| &*change.object.key.resource == "pods");
    // The observed states are ordered by time, and the changes by revision.
    let mut states = evidence.members.history.observed_states.iter().peekable();
    let mut ends = BTreeMap::new();
    for change in changes {
        let ended =
            matches!(change.object.facet.field("status.phase"), Some("Succeeded" | "Failed"));
        while states.next_if(|state| state.revision < change.revision).is_some() {}
        if let Some(state) = states.peek()
            && (ended || change.event_type == EventType::Deleted)
        {
            ends.entry(change.object.uid.to_string()).or_insert((state.time, &change.object.key));
        }
    }
    let mut lives: Vec<_> = evidence.lives.iter().collect();
    lives.sort_by_key(|life| life.from);
    for life in lives {
        if let Some((time, pod)) = ends.get(&life.uid).filter(|(time, _)| *time < life.from) {
            return Err(format!(
                "{pod} had ended at {time}, but container {} started at {}",
                life.container, life.from
            ))
            .at_time(life.from);
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::adapters::machine::ContainerRun;
    use crate::evidence::log_calls::ObservedState;
    use crate::invariants::api_example::{LogBuilder, owner, pod, uid};
    use crate::world::trace::Node;

    #[test]
    fn violations_are_found() {
        let created = LogBuilder::default().put("user", "pods", pod("a", "n1", 1));
        let uid = uid(&created.clone().build(), "pods", "d", "a");
        let mut finished = pod("a", "n1", 1);
        finished["status"]["phase"] = "Succeeded".into();
        let mut of_set = pod("a", "n1", 1);
        of_set["metadata"]["ownerReferences"] =
            owner("StatefulSet", "db", "00000000-0000-8000-8000-000000000001");
        let forced =
            LogBuilder::default().put("user", "pods", of_set).delete("user", "pods", "d", "a");
        for (log, reported) in [
            (forced, true),
            (created.clone().put("system:node:n1", "pods", finished), true),
            (created.clone().delete("system:node:n1", "pods", "d", "a"), true),
            (created.delete("user", "pods", "d", "a"), false),
        ] {
            let mut evidence = log.build();
            for index in [1, 2] {
                let view = evidence.members.reference.at(index);
                let time = 10 * index;
                let revision = view.revision();
                let hash = view.hash();
                evidence.members.history.observe(ObservedState {
                    time,
                    member: Node(1),
                    life: 0,
                    index,
                    revision,
                    hash,
                });
            }
            evidence.lives = vec![ContainerRun {
                machine: Node(1),
                uid: uid.clone(),
                pod: "d/a".into(),
                container: "c".into(),
                from: 15,
                to: None,
                ..ContainerRun::default()
            }];
            assert_eq!(check(&evidence), Ok(()));
            evidence.lives[0].booted = 21;
            evidence.lives[0].from = 21;
            assert_eq!(
                check(&evidence).is_err_and(|found| found.text_at_time(21).contains(" at 20, but")),
                reported
            );
        }
    }
}
