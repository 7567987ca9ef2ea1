//! A write that has timed out may still be committed if it is in the log already. But a member must
//! not put it there later, when its client has long gone on. An entry has the time at which it was
//! proposed, so some write request must have been in progress then.
use crate::evidence::Evidence;
use crate::evidence::counterexample::{Counterexample, WithOnset as _};
use crate::harness::api_client::DEFAULT_USER;
use model::revision::Millis;
use std::time::Duration;

/// A request may end just after its command was taken for an entry. That entry may be this late.
const PROPOSAL_MAX: Duration = Duration::from_millis(500);

pub(super) fn check(evidence: &Evidence) -> Result<(), Counterexample> {
    let Some(periods) = &evidence.write_periods else { return Ok(()) };
    let mut periods = periods.iter().peekable();
    // It is `None` for the entries of a backup, which are older than all requests.
    let mut busy_until: Option<Millis> = None;
    let commands = evidence.commands.iter().filter(|command| &*command.actor == DEFAULT_USER);
    for event in commands.filter_map(|command| command.changes.first()) {
        while let Some(period) = periods.next_if(|period| *period.start() <= event.time) {
            busy_until = busy_until.max(Some(*period.end()));
        }
        if let Some(end) = busy_until.filter(|end| *end + PROPOSAL_MAX < event.time) {
            let key = &event.object.key;
            let delay = event.time.since(end);
            return Err(format!("{key} enters the log {delay:?} after the last request has ended"))
                .at_revision(event.revision);
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::invariants::api_example::{LogBuilder, pod};

    #[test]
    fn a_write_between_two_requests_is_found() {
        let mut evidence = LogBuilder::default().put(DEFAULT_USER, "pods", pod("p", "", 1)).build();
        evidence.write_periods = Some(vec![Millis(0)..=Millis(1_000), Millis(5)..=Millis(9)]);
        assert_eq!(check(&evidence), Ok(()));
        evidence.write_periods = Some(vec![Millis(0)..=Millis(400), Millis(1_001)..=Millis(2_000)]);
        assert!(check(&evidence).is_err_and(|found| found.text_at_revision(1).contains("600ms")));
    }
}
