//! A leader completes an interrupted change of the voters by itself. Until then, the lost member
//! still counts among the old voters, so the cluster survives no further failure.
//!
//! `convergence` cannot show this, because the new member repeats its join when the faults end. So
//! `harness/health.rs` watches the leaders during the faults.
use crate::evidence::Evidence;
use crate::evidence::counterexample::{Counterexample, WithOnset as _};
use crate::world::clock::Timed;

pub(super) fn check(evidence: &Evidence) -> Result<(), Counterexample> {
    let Some(Timed { time, value: leader }) = &evidence.kept_joint_membership else {
        return Ok(());
    };
    Err(format!("{leader} leads and can commit, but keeps a joint membership")).at_time(*time)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_kept_joint_membership_is_reported() {
        let mut evidence = Evidence::default();
        assert_eq!(check(&evidence), Ok(()));
        evidence.kept_joint_membership = Some(Timed { time: 5, value: "m2".into() });
        assert!(check(&evidence).is_err_and(|found| found.text_at_time(5).contains("m2")));
    }
}
