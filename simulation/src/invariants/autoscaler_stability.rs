//! A HorizontalPodAutoscaler respects its stabilization window, whatever is measured and whichever
//! member leads.
use crate::evidence::Evidence;
use crate::evidence::autoscaling::{Scaling, scalings};
use crate::evidence::counterexample::{Counterexample, WithOnset as _};
use std::collections::BTreeMap;

/// A window starts at a measurement. `lastScaleTime` may be five seconds later, and has only whole
/// seconds.
const SLACK_SECONDS: i64 = 6;

pub(super) fn check(evidence: &Evidence) -> Result<(), Counterexample> {
    // The log's time measures no window across a jump.
    if evidence.members.reference.at(u64::MAX).cluster_object(store::time_jumps::NAME).is_some() {
        return Ok(());
    }
    let mut last_up = BTreeMap::new();
    for Scaling { autoscaler, window_seconds, second, from, to, .. } in scalings(evidence) {
        let version = (autoscaler.uid, autoscaler.facet.generation);
        if to > from {
            last_up.insert(version, (second, to));
        } else if let Some(&(then, reached)) = last_up.get(&version)
            && to < reached
            && second - then + SLACK_SECONDS < window_seconds
        {
            return Err(format!(
                "{autoscaler:?} scaled down to {to}, {} s after it scaled up to {reached}",
                second - then
            ))
            .at_revision(autoscaler.revision);
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::invariants::autoscaler_example::scaled;

    #[test]
    fn violations_are_found() {
        assert!(check(&scaled([(0, 2), (10, 4), (310, 2)])).is_ok());
        assert!(check(&scaled([(0, 2), (10, 5), (310, 2)])).is_ok());
        assert!(check(&scaled([(0, 2), (10, 4), (310, 1)])).is_ok());
        assert!(
            check(&scaled([(0, 2), (10, 4), (200, 3)]))
                .is_err_and(|found| found.text_at_revision(6).contains("down to 3"))
        );
    }
}
