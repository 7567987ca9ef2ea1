//! No container of a pod that a NetworkPolicy selects starts before its node isolates the pod. It
//! covers the namespace in which the workload `network-policies` keeps such a policy.
use crate::evidence::Evidence;

pub(super) fn check(evidence: &Evidence) -> Result<(), String> {
    match evidence.lives.iter().find(|life| life.lacked_isolation) {
        Some(life) => Err(format!(
            "container {} of pod {} started on machine {} before the rules of its policy",
            life.container, life.uid, life.machine.0
        )),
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
        evidence.lives[0].lacked_isolation = true;
        assert!(check(&evidence).is_err_and(|found| found.contains("before the rules")));
    }
}
