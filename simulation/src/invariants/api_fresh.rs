//! A member whose view has stopped serves no watch and no read for long, not even one that allows
//! an old state. Its clients would be blind, and see no error. The same holds for its nodes.
use crate::evidence::Evidence;
use crate::evidence::counterexample::{Counterexample, WithOnset as _};

pub(super) fn check(evidence: &Evidence) -> Result<(), Counterexample> {
    match evidence.stale_services.first() {
        None => Ok(()),
        Some(stale) => Err(format!(
            "{} serves {}, although it has lacked revision {} for {} s",
            stale.member, stale.path, stale.missing, stale.seconds
        ))
        .at_time(stale.time),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::evidence::StaleService;
    use model::revision::Revision;

    #[test]
    fn a_stale_service_is_reported() {
        let mut evidence = Evidence::default();
        assert_eq!(check(&evidence), Ok(()));
        let path = "/api/v1/pods".into();
        let stale =
            StaleService { time: 5, member: "m1".into(), path, missing: Revision(7), seconds: 10 };
        evidence.stale_services.push(stale);
        assert!(
            check(&evidence)
                .is_err_and(|found| found.text_at_time(5).starts_with("m1 serves /api/v1/pods"))
        );
    }
}
