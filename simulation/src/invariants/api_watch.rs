//! An API watch receives every matching event after its `resourceVersion` exactly once and in
//! order. It may get 410 Gone only if a member has short log retention.
use crate::evidence::counterexample::{Counterexample, WithOnset as _, earliest};
use crate::evidence::{ApiWatch, Evidence, ReceivedEvent};
use model::object::Object;
use model::revision::Revision;
use model::watch_event::{EventType, WatchEvent};

pub(super) fn check(evidence: &Evidence) -> Result<(), Counterexample> {
    earliest(
        &evidence.members,
        evidence.watches.iter().map(|watched| check_watch(evidence, watched)),
    )
}

fn check_watch(evidence: &Evidence, watched: &ApiWatch) -> Result<(), Counterexample> {
    let subject = format!(
        "the watch of {} {:?} after revision {}",
        watched.resource, watched.label, watched.from
    );
    let events =
        evidence.members.reference.events.iter().filter(|event| event.revision.0 > watched.from);
    let within = |event: &&std::sync::Arc<WatchEvent>| {
        watched.left.is_none_or(|left| event.revision.0 <= left)
    };
    let mut wanted = events.filter(within).filter_map(|event| expected_event(event, watched));
    for seen in &watched.seen {
        match wanted.next() {
            Some(event) if event == seen.value => {}
            other => {
                return Err(format!("{subject} received {:?}, not {other:?}", seen.value))
                    .at_time(seen.time);
            }
        }
    }
    match (watched.expired_at, wanted.next()) {
        (Some(_), _) if evidence.watches_may_expire => Ok(()),
        (Some(time), _) => {
            Err(format!("{subject} got status 410, although all members keep the whole log"))
                .at_time(time)
        }
        (None, Some(missed)) => Err(format!(
            "{subject} did not receive {missed:?}, after {} events",
            watched.seen.len()
        ))
        .at_revision(Revision(missed.revision)),
        (None, None) => Ok(()),
    }
}

/// Returns the event as the watch must receive it, or `None` if it does not match.
fn expected_event(event: &WatchEvent, watched: &ApiWatch) -> Option<ReceivedEvent> {
    if &*event.object.key.resource != watched.resource {
        return None;
    }
    if watched.namespace.is_some_and(|namespace| *event.object.key.namespace != *namespace) {
        return None;
    }
    let selects = |object: &Object| {
        watched.label.is_none_or(|(name, value)| object.facet.label(name) == Some(value))
    };
    let was = event.before.as_deref().is_some_and(selects);
    let is = selects(&event.object);
    let what = match event.event_type {
        EventType::Added if is => "ADDED",
        EventType::Modified if is && was => "MODIFIED",
        EventType::Modified if is => "ADDED",
        EventType::Modified if was => "DELETED",
        EventType::Deleted if is => "DELETED",
        _ => return None,
    };
    Some(ReceivedEvent {
        what: what.into(),
        uid: event.object.uid.to_string(),
        revision: event.revision.0,
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::invariants::api_example::{LogBuilder, pod};
    use crate::world::clock::Timed;

    #[test]
    fn violations_are_found() {
        let mut evidence = LogBuilder::default()
            .put("a", "pods", pod("p", "", 1))
            .put("s", "pods", pod("p", "n1", 1))
            .build();
        let expected_event = |evidence: &Evidence, watched: &ApiWatch| {
            evidence
                .members
                .reference
                .events
                .iter()
                .filter_map(|event| expected_event(event, watched))
                .collect::<Vec<_>>()
        };
        let mut watched = ApiWatch { resource: "pods", connections: 1, ..ApiWatch::default() };
        let events = expected_event(&evidence, &watched).into_iter();
        watched.seen = events.map(|value| Timed { time: 10 * value.revision, value }).collect();
        assert_eq!(
            watched.seen.iter().map(|seen| seen.value.what.as_str()).collect::<Vec<_>>(),
            ["ADDED", "MODIFIED"]
        );
        evidence.watches = vec![watched.clone()];
        assert_eq!(check(&evidence), Ok(()));
        evidence.watches[0].seen.swap(0, 1);
        assert!(check(&evidence).is_err_and(|found| found.text_at_time(20).contains("received")));
        evidence.watches[0] = watched.clone();
        evidence.watches[0].seen.pop();
        assert!(
            check(&evidence)
                .is_err_and(|found| found.text_at_revision(2).contains("did not receive"))
        );
        evidence.watches[0].expired_at = Some(30);
        assert!(check(&evidence).is_err_and(|found| found.text_at_time(30).contains("410")));
        evidence.watches_may_expire = true;
        assert_eq!(check(&evidence), Ok(()), "short retention allows 410");
        watched.left = Some(1);
        watched.seen.pop();
        evidence.watches = vec![watched.clone()];
        assert_eq!(check(&evidence), Ok(()), "the watch closed before the second event");
        evidence.watches[0].left = Some(2);
        assert!(
            check(&evidence)
                .is_err_and(|found| found.text_at_revision(2).contains("did not receive")),
            "a bookmark covered revision 2"
        );
        watched.namespace = Some("e");
        assert!(expected_event(&evidence, &watched).is_empty(), "nothing is in that namespace");
        watched.namespace = None;
        watched.label = Some(("app", "web0"));
        assert!(expected_event(&evidence, &watched).is_empty(), "nothing has that label");
    }
}
