//! No container of a pod that a NetworkPolicy selects starts before its node isolates the pod. It
//! covers the namespace in which the workload `network-policies` keeps such a policy.
use crate::evidence::Evidence;
use crate::evidence::counterexample::{Counterexample, WithOnset as _};

pub(super) fn check(evidence: &Evidence) -> Result<(), Counterexample> {
    match evidence.lives.iter().filter(|life| life.lacked_isolation).min_by_key(|life| life.from) {
        Some(life) => Err(format!(
            "container {} of pod {} started on machine {} before the rules of its policy",
            life.container, life.uid, life.machine.0
        ))
        .at_time(life.from),
        None => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::adapters::machine::ContainerRun;

    #[test]
    fn violations_are_found() {
        let mut evidence = Evidence { lives: vec![ContainerRun::default()], ..Evidence::default() };
        assert_eq!(check(&evidence), Ok(()));
        let exposed = |from| ContainerRun { from, lacked_isolation: true, ..Default::default() };
        evidence.lives.extend([exposed(9), exposed(5)]);
        assert!(
            check(&evidence).is_err_and(|found| found.text_at_time(5).contains("before the rules"))
        );
    }
}
