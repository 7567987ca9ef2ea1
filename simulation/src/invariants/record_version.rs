//! The format is not raised while a member cannot read the new format (etcd: the cluster version
//! is the lowest version of all members).
use crate::evidence::Evidence;
use crate::evidence::counterexample::{Counterexample, WithOnset as _};

pub(super) fn check(evidence: &Evidence) -> Result<(), Counterexample> {
    let Some((index, time)) = evidence.versions.raised else { return Ok(()) };
    match evidence.versions.old_until.iter().find(|(_, until)| **until > time) {
        Some((member, _)) => Err(format!(
            "entry {index} raises the format, but member {} could not read it at {time} ns",
            member.0
        ))
        .at_index(index),
        None => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::world::trace::Node;

    #[test]
    fn violations_are_found() {
        let mut evidence = Evidence::default();
        evidence.versions.old_until = [(Node(1), 10), (Node(2), 20)].into();
        evidence.versions.raised = Some((7, 21));
        assert_eq!(check(&evidence), Ok(()));
        evidence.versions.raised = Some((7, 19));
        assert!(check(&evidence).is_err_and(|found| found.text_at_index(7).contains("member 2")));
    }
}
