//! No member of a cluster stops because of a recovered copy that runs beside it, as in a drill.
//! That also holds while other faults keep the member from a majority.
use crate::evidence::Evidence;
use crate::evidence::counterexample::{Counterexample, WithOnset as _};
use crate::world::clock::Timed;

pub(super) fn check(evidence: &Evidence) -> Result<(), Counterexample> {
    let Some(Timed { time, value: member }) = evidence.stopped_by_copies.first() else {
        return Ok(());
    };
    Err(format!("member {member} has given way to a recovered copy")).at_time(*time)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_stopped_member_is_named() {
        let mut evidence = Evidence::default();
        assert_eq!(check(&evidence), Ok(()));
        evidence.stopped_by_copies.push(Timed { time: 5, value: "m2".into() });
        assert!(check(&evidence).is_err_and(|found| found.text_at_time(5).contains("m2")));
    }
}
