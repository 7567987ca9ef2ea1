//! A HorizontalPodAutoscaler respects its bounds, whatever is measured and whichever member leads.
use crate::evidence::Evidence;
use crate::evidence::autoscaling::{Scaling, scalings};
use crate::evidence::counterexample::{Counterexample, WithOnset as _};

pub(super) fn check(evidence: &Evidence) -> Result<(), Counterexample> {
    match scalings(evidence).find(|scaling| !scaling.bounds.contains(&scaling.to)) {
        Some(Scaling { autoscaler, bounds, to, .. }) => {
            Err(format!("{autoscaler:?} scaled to {to}, outside {bounds:?}"))
                .at_revision(autoscaler.revision)
        }
        None => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::invariants::autoscaler_example::scaled;

    #[test]
    fn violations_are_found() {
        assert!(check(&scaled([(0, 2), (10, 4), (310, 2)])).is_ok());
        assert!(
            check(&scaled([(0, 2), (10, 5), (310, 2)]))
                .is_err_and(|found| found.text_at_revision(4).contains("to 5"))
        );
        assert!(
            check(&scaled([(0, 2), (10, 4), (310, 1)]))
                .is_err_and(|found| found.text_at_revision(6).contains("to 1"))
        );
        assert!(check(&scaled([(0, 2), (10, 4), (200, 3)])).is_ok());
    }
}
