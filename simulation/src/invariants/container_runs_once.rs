//! A pod runs on only one machine, and at most one instance of each of its containers runs at any
//! time.
use crate::adapters::machine::ContainerRun;
use crate::evidence::Evidence;
use crate::evidence::counterexample::{Counterexample, WithOnset as _};
use std::collections::BTreeMap;

pub(super) fn check(evidence: &Evidence) -> Result<(), Counterexample> {
    let mut lives: Vec<_> = evidence.lives.iter().collect();
    lives.sort_by_key(|life| (life.from, life.to));

    let mut last_spans = BTreeMap::new();
    let mut machines = BTreeMap::new();
    for life in lives {
        let machine = machines.entry(&*life.uid).or_insert(life.machine);
        if *machine != life.machine {
            return Err(format!(
                "pod {} ran on machines {} and {}",
                life.uid, machine.0, life.machine.0
            ))
            .at_time(life.from);
        }
        let ContainerRun { uid, container, from, to, .. } = life;
        if let Some((began, ended)) = last_spans.insert((uid, container), (from, to))
            && ended.is_none_or(|end| end > *from)
        {
            let pair = [(began, ended), (from, to)];
            return Err(format!("container {container} of pod {uid} ran twice at once: {pair:?}"))
                .at_time(life.from);
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::world::trace::Node;

    #[test]
    fn violations_are_found() {
        let life = |machine, from, to| ContainerRun {
            machine: Node(machine),
            uid: "u".into(),
            pod: "d/db-0".into(),
            container: "c".into(),
            from,
            to,
            ..ContainerRun::default()
        };
        let mut evidence =
            Evidence { lives: vec![life(1, 5, Some(9)), life(1, 9, None)], ..Evidence::default() };
        assert_eq!(check(&evidence), Ok(()));
        evidence.lives.push(life(1, 12, None));
        assert!(
            check(&evidence).is_err_and(|found| found.text_at_time(12).contains("twice at once"))
        );
        evidence.lives[2] = life(2, 12, None);
        assert!(
            check(&evidence)
                .is_err_and(|found| found.text_at_time(12).contains("on machines 1 and 2"))
        );
    }
}
