//! A minute after the clocks agree again, the log has the right time, a CronJob fires, a probe runs
//! and tokens work. `workloads/timers.rs` observes this in runs with the fault `wrong-clocks`.
use crate::evidence::Evidence;

pub(super) fn check(evidence: &Evidence) -> Result<(), String> {
    let failed = evidence.timers.iter().filter(|(_, holds)| !holds);
    let failed: Vec<&str> = failed.map(|(statement, _)| *statement).collect();
    if failed.is_empty() {
        return Ok(());
    }
    Err(format!(
        "a minute after the clocks agreed, it was not true that {}",
        failed.join(", that ")
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn violations_are_found() {
        let mut evidence = Evidence { timers: vec![("a probe runs", true)], ..Evidence::default() };
        assert_eq!(check(&evidence), Ok(()));
        evidence.timers.push(("a CronJob fires", false));
        assert!(check(&evidence).is_err_and(|found| found.ends_with("true that a CronJob fires")));
    }
}
