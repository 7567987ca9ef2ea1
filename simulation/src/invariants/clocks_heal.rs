//! A minute after the clocks agree again, the log has the right time, a CronJob fires, a probe runs
//! and tokens work. `workloads/timers.rs` observes this in runs with the fault `wrong-clocks`.
use crate::evidence::Evidence;
use crate::evidence::counterexample::{Counterexample, WithOnset as _};

pub(super) fn check(evidence: &Evidence) -> Result<(), Counterexample> {
    let failed = evidence.timers.iter().filter(|(_, holds)| !holds.value);
    let Some((_, first)) = failed.clone().next() else { return Ok(()) };
    let failed: Vec<&str> = failed.map(|(statement, _)| *statement).collect();
    Err(format!(
        "a minute after the clocks agreed, it was not true that {}",
        failed.join(", that ")
    ))
    .at_time(first.time)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::world::clock::Timed;

    #[test]
    fn violations_are_found() {
        let mut evidence = Evidence {
            timers: vec![("a probe runs", Timed { time: 1, value: true })],
            ..Evidence::default()
        };
        assert_eq!(check(&evidence), Ok(()));
        evidence.timers.push(("a CronJob fires", Timed { time: 2, value: false }));
        assert!(
            check(&evidence)
                .is_err_and(|found| found.text_at_time(2).ends_with("true that a CronJob fires"))
        );
    }
}
