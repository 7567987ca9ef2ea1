//! A pod runs on only one machine, and at most one instance of each of its containers runs at any
//! time.
use crate::evidence::Evidence;
use std::collections::BTreeMap;

pub(super) fn check(evidence: &Evidence) -> Result<(), String> {
    let mut lives: BTreeMap<(&str, &str), Vec<_>> = BTreeMap::new();
    let mut machines = BTreeMap::new();
    for life in &evidence.lives {
        let machine = machines.entry(&*life.uid).or_insert(life.machine);
        if *machine != life.machine {
            return Err(format!(
                "pod {} ran on machines {} and {}",
                life.uid, machine.0, life.machine.0
            ));
        }
        lives.entry((&life.uid, &life.container)).or_default().push((life.from, life.to));
    }
    for ((uid, container), mut spans) in lives {
        spans.sort_unstable();
        for pair in spans.windows(2) {
            if pair[0].1.is_none_or(|end| end > pair[1].0) {
                return Err(format!(
                    "container {container} of pod {uid} ran twice at once: {pair:?}"
                ));
            }
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::adapters::machine::ContainerRun;
    use crate::world::trace::Node;

    #[test]
    fn violations_are_found() {
        let life = |machine, from, to| ContainerRun {
            lacked_isolation: false,
            is_hog: false,
            machine: Node(machine),
            uid: "u".into(),
            pod: "d/db-0".into(),
            container: "c".into(),
            from,
            to,
        };
        let mut evidence =
            Evidence { lives: vec![life(1, 5, Some(9)), life(1, 9, None)], ..Evidence::default() };
        assert_eq!(check(&evidence), Ok(()));
        evidence.lives.push(life(1, 12, None));
        assert!(check(&evidence).is_err_and(|found| found.contains("twice at once")));
        evidence.lives[2] = life(2, 12, None);
        assert!(check(&evidence).is_err_and(|found| found.contains("on machines 1 and 2")));
    }
}
