//! A full disk does not fail a member's log: it uses its reserve, and then waits. So no restart is
//! needed before `availability` finds that writes succeed again.
use crate::evidence::Evidence;
use crate::evidence::counterexample::{Counterexample, WithOnset as _};

pub(super) fn check(evidence: &Evidence) -> Result<(), Counterexample> {
    match evidence.storage.full_disk_stops.first() {
        Some(stop) => Err(format!("a full disk has stopped {}", stop.value)).at_time(stop.time),
        None => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::world::clock::Timed;

    #[test]
    fn violations_are_found() {
        let mut evidence = Evidence::default();
        assert_eq!(check(&evidence), Ok(()));
        evidence.storage.full_disk_stops.push(Timed { time: 5, value: "member 1".into() });
        assert!(check(&evidence).is_err_and(|found| found.text_at_time(5).contains("member 1")));
    }
}
