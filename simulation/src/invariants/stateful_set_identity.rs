//! Two StatefulSet pods with the same name never run at the same time, even during a partition.
//! Applications depend on this, because the name identifies a volume or a member of a quorum.
use crate::evidence::Evidence;
use crate::evidence::counterexample::{Counterexample, WithOnset as _, earliest};
use crate::world::clock::Nanos;
use std::collections::BTreeMap;

const KIND: &str = "StatefulSet";

pub(super) fn check(evidence: &Evidence) -> Result<(), Counterexample> {
    let events = &evidence.members.reference.events;
    let of_sets = events.iter().map(|event| &event.object).filter(|object| {
        &*object.key.resource == "pods"
            && object.facet.controller().is_some_and(|owner| &*owner.kind == KIND)
    });
    let names: BTreeMap<String, _> = of_sets.map(|pod| (pod.uid.to_string(), &pod.key)).collect();
    let mut spans: BTreeMap<_, Vec<(Nanos, Option<Nanos>, &str)>> = BTreeMap::new();
    for life in &evidence.lives {
        if let Some(key) = names.get(&life.uid) {
            spans.entry(*key).or_default().push((life.from, life.to, &life.uid));
        }
    }
    let mut results = Vec::new();
    for (key, mut spans) in spans {
        spans.sort_unstable();
        // The end time of each running pod with this name. `None` if it never stopped.
        let mut running: BTreeMap<&str, Option<Nanos>> = BTreeMap::new();
        for (from, to, uid) in spans {
            running.retain(|_, end| end.is_none_or(|end| end > from));
            if let Some((other, end)) = running.iter().find(|(other, _)| **other != uid) {
                let end = end.map_or_else(|| "the run ended".to_owned(), |end| end.to_string());
                let text = format!("{key} began at {from} as {uid}, while {other} ran until {end}");
                results.push(Err(text).at_time(from));
            }
            let end = running.entry(uid).or_insert(to);
            *end = end.zip(to).map(|(end, to)| end.max(to));
        }
    }
    earliest(&evidence.members, results)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::adapters::machine::ContainerRun;
    use crate::invariants::api_example::{LogBuilder, owner, pod, uid};
    use crate::world::trace::Node;

    #[test]
    fn violations_are_found() {
        let one = |kind: &str| {
            let mut pod = pod("db-0", "", 1);
            pod["metadata"]["ownerReferences"] =
                owner(kind, "db", "00000000-0000-8000-8000-000000000001");
            pod
        };
        let life = |machine, uid: &str, from, to| ContainerRun {
            machine: Node(machine),
            uid: uid.into(),
            pod: "d/db-0".into(),
            container: "c".into(),
            from,
            to,
            ..ContainerRun::default()
        };
        for (kind, found) in [(KIND, true), ("ReplicaSet", false)] {
            let first = LogBuilder::default().put("s", "pods", one(kind));
            let old = uid(&first.clone().build(), "pods", "d", "db-0");
            let mut evidence =
                first.delete("n", "pods", "d", "db-0").put("s", "pods", one(kind)).build();
            let new = uid(&evidence, "pods", "d", "db-0");
            assert_ne!(old, new);
            // The pods run one after the other. The first has two containers.
            evidence.lives =
                vec![life(1, &old, 1, Some(9)), life(1, &old, 2, Some(5)), life(2, &new, 9, None)];
            assert_eq!(check(&evidence), Ok(()));
            // A partitioned node keeps running the old pod.
            evidence.lives[1].to = None;
            assert_eq!(
                check(&evidence)
                    .is_err_and(|found| found.text_at_time(9).contains("db-0 began at 9")),
                found
            );
        }
    }
}
