//! Within a bounded time after the last fault, there is a leader, a write succeeds, and all members
//! are healthy and have the same state (liveness: Raft, section 5.4, and section 3.9 of the
//! dissertation).
use crate::evidence::counterexample::{Counterexample, WithOnset as _};
use crate::evidence::log::{LogEvidence, Recovery};

pub(crate) fn check(evidence: &LogEvidence) -> Result<(), Counterexample> {
    check_recovery(&evidence.recovery).at_time(evidence.recovery.failing_since)
}

/// Returns the first reason why the members do not serve, from causes to effects.
fn check_recovery(recovery: &Recovery) -> Result<(), String> {
    if let Some(unhealthy) = recovery
        .members
        .iter()
        .find_map(|after| Some((after.member, after.unhealthy_reason.as_ref()?)))
    {
        return Err(format!("member {} is unhealthy: {}", unhealthy.0.0, unhealthy.1));
    }
    if !recovery.leader {
        return Err("no member leads".into());
    }
    if !recovery.wrote {
        return Err("no write succeeds".into());
    }
    let states: Vec<_> =
        recovery.members.iter().map(|after| (after.index, after.revision, after.hash)).collect();
    if states.windows(2).any(|pair| pair[0] != pair[1]) {
        return Err(format!("the members differ: {:?}", recovery.members));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::check;
    use crate::invariants::log_example;

    #[test]
    fn violations_are_found() {
        let good = log_example::evidence();
        assert_eq!(check(&good), Ok(()));
        let mut behind = good.clone();
        behind.recovery.members[1].index -= 1;
        assert!(check(&behind).is_err_and(|found| found.text_at_time(200).contains("differ")));
        let mut unhealthy = good.clone();
        unhealthy.recovery.members[1].unhealthy_reason = Some("disk".into());
        assert!(
            check(&unhealthy).is_err_and(|found| found.text_at_time(200).contains("is unhealthy"))
        );
        let mut silent = good.clone();
        silent.recovery.wrote = false;
        assert!(check(&silent).is_err_and(|found| found.text_at_time(200).contains("no write")));
        let mut headless = good;
        headless.recovery.leader = false;
        assert!(check(&headless).is_err_and(|found| found.text_at_time(200).contains("leads")));
    }
}
