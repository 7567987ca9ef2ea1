//! A member that can commit nothing says so in its metrics, because alerts rely on them.
//! `harness/health.rs` watches the members during all faults.
use crate::evidence::Evidence;
use crate::evidence::counterexample::{Counterexample, WithOnset as _};
use crate::world::clock::Timed;

pub(super) fn check(evidence: &Evidence) -> Result<(), Counterexample> {
    let Some(Timed { time, value: member }) = &evidence.hidden_stall else { return Ok(()) };
    Err(format!("{member} applies none of its entries, and has rutter_healthy 1")).at_time(*time)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_hidden_stall_is_reported() {
        let mut evidence = Evidence::default();
        assert_eq!(check(&evidence), Ok(()));
        evidence.hidden_stall = Some(Timed { time: 5, value: "m2".into() });
        assert!(check(&evidence).is_err_and(|found| found.text_at_time(5).contains("m2")));
    }
}
