//! A member whose view has stopped serves no watch and no read for long, not even one that allows
//! an old state. Its clients would be blind, and see no error.
use crate::evidence::Evidence;

pub(super) fn check(evidence: &Evidence) -> Result<(), String> {
    match evidence.stale_services.first() {
        None => Ok(()),
        Some(stale) => Err(format!(
            "{} serves {}, although it has lacked revision {} for {} s",
            stale.member, stale.path, stale.missing, stale.seconds
        )),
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
        let stale = StaleService { member: "m1".into(), path, missing: Revision(7), seconds: 10 };
        evidence.stale_services.push(stale);
        assert!(check(&evidence).is_err_and(|found| found.starts_with("m1 serves /api/v1/pods")));
    }
}
