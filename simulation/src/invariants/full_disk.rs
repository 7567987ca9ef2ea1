//! A full disk does not fail a member's log: it uses its reserve, and then waits. So no restart is
//! needed before `availability` finds that writes succeed again.
use crate::evidence::Evidence;

pub(super) fn check(evidence: &Evidence) -> Result<(), String> {
    match evidence.storage.full_disk_stops.first() {
        Some(stop) => Err(format!("a full disk has stopped {stop}")),
        None => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn violations_are_found() {
        let mut evidence = Evidence::default();
        assert_eq!(check(&evidence), Ok(()));
        evidence.storage.full_disk_stops.push("member 1".into());
        assert!(check(&evidence).is_err_and(|found| found.contains("member 1")));
    }
}
