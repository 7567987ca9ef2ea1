//! Each change and each timer wakes the controllers that it concerns. Kubernetes hides a missed one
//! by a periodic resync, which Rutter does not have. `harness/missed_work.rs` looks for the work.
use crate::evidence::Evidence;
use crate::evidence::counterexample::{Counterexample, WithOnset as _};
use crate::world::clock::Timed;

pub(super) fn check(evidence: &Evidence) -> Result<(), Counterexample> {
    let Some(Timed { time, value: work }) = &evidence.missed_work else { return Ok(()) };
    Err(format!("{work}, but has not done so for a minute")).at_time(*time)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn missed_work_is_reported() {
        let mut evidence = Evidence::default();
        assert_eq!(check(&evidence), Ok(()));
        evidence.missed_work = Some(Timed { time: 5, value: "job would write pods".into() });
        assert!(check(&evidence).is_err_and(|found| found.text_at_time(5).contains("job would")));
    }
}
