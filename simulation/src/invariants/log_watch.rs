//! A log watch receives every matching event after its start revision exactly once and in order,
//! across reconnects to any member.
//!
//! These are etcd's watch guarantees, on which KEP-365 and KEP-956 depend. The recovery phase is
//! long enough to deliver the last event, unless retention has overtaken the watcher.
use crate::evidence::counterexample::{Counterexample, WithOnset as _, earliest};
use crate::evidence::log::LogEvidence;
use crate::evidence::log_calls::LogWatch;

pub(crate) fn check(evidence: &LogEvidence) -> Result<(), Counterexample> {
    earliest(
        evidence,
        evidence.history.watches.iter().map(|watched| check_watch(evidence, watched)),
    )
}

fn check_watch(evidence: &LogEvidence, watched: &LogWatch) -> Result<(), Counterexample> {
    let subject =
        format!("watcher {} ({:?} after {})", watched.client.0, watched.interest, watched.from);
    let through =
        watched.batches.iter().map(|batch| batch.value.through).max().unwrap_or(watched.from);
    let mut wanted = evidence
        .reference
        .events
        .iter()
        .filter(|event| event.revision > watched.from && watched.interest.matches(event));
    let batches = watched.batches.iter();
    let events =
        batches.flat_map(|batch| batch.value.events.iter().map(|event| (batch.time, event)));
    for (time, received) in events {
        let Some(event) = wanted.next() else {
            return Err(format!(
                "{subject} received {:?}, but the log has no further event",
                received.object
            ))
            .at_time(time);
        };
        let whole = (received.event_type, received.revision, received.time)
            == (event.event_type, event.revision, event.time);
        if !whole || received.object != event.object {
            return Err(format!(
                "{subject} received {:?} {:?}, not {:?} {:?}",
                received.event_type, received.object, event.event_type, event.object
            ))
            .at_time(time);
        }
    }
    // The watcher may resume from the last event of its last batch.
    let cursor = watched.batches.last().map_or(watched.from, |batch| {
        batch.value.events.last().map_or(batch.value.through, |event| event.revision)
    });
    match wanted.next() {
        Some(missed) if through < missed.revision && cursor < evidence.oldest_retained => Ok(()),
        Some(missed) => {
            Err(format!("{subject} reached {through} but did not receive {:?}", missed.object))
                .at_revision(missed.revision)
        }
        None => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::check;
    use crate::invariants::log_example;

    #[test]
    fn violations_are_found() {
        let good = log_example::evidence();
        assert_eq!(check(&good), Ok(()));
        let mut missed = good.clone();
        missed.history.watches[0].batches[0].value.events.remove(0);
        assert!(check(&missed).is_err_and(|found| found.text_at_time(40).contains("not")));
        let mut last = good.clone();
        last.history.watches[0].batches[0].value.events.pop();
        assert!(
            check(&last).is_err_and(|found| found.text_at_revision(3).contains("did not receive"))
        );
        let mut twice = good.clone();
        let again = twice.history.watches[0].batches[0].value.events[0].clone();
        twice.history.watches[0].batches[0].value.events.insert(0, again);
        assert!(check(&twice).is_err());
        let mut swapped = good;
        swapped.history.watches[0].batches[0].value.events.swap(0, 1);
        assert!(check(&swapped).is_err());
    }
}
