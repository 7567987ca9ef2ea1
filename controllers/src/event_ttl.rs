//! Deletes Kubernetes Events in batches, an hour after their last occurrence (upstream:
//! `--event-ttl`).
use crate::framework::controller::Controller;
use crate::framework::writes::remove;
use crate::limits::{
    EVENT_BACKLOG_MILLIS, EVENT_KEPT_MILLIS, EVENT_SWEEP_MILLIS, EVENT_SWEEP_WRITES, SWEEP_WRITES,
};
use api::typed::core_v1::Event;
use model::decision::Decision;
use model::object::Object;
use model::object::key::Key;
use model::revision::Millis;
use model::watch_event::WatchEvent;
use store::context::Context;
use store::view::View;

pub(crate) const CONTROLLER: Controller = Controller {
    name: "event_retention",
    keys,
    all,
    decide: |context, key| Ok(decide(context, key)),
};

/// Only timers drive this controller: each sweep schedules the next.
fn keys(_event: &WatchEvent, _view: &View) -> Vec<Key> {
    Vec::new()
}

fn all(_view: &View) -> Vec<Key> {
    vec![Key::new(Event::RESOURCE, "", "")]
}

fn decide(Context { view, now, .. }: Context<'_>, _key: &Key) -> Decision {
    let mut decision = Decision::default();
    let mut next = Millis(now.0.saturating_add(EVENT_KEPT_MILLIS));
    let mut old = Vec::new();
    for object in view.list(Event::RESOURCE, None) {
        let end = expires_at(view, object, now);
        if end <= now {
            old.push(object);
        } else {
            next = next.min(end);
        }
        if old.len() >= EVENT_SWEEP_WRITES {
            decision.wake(Millis(now.0.saturating_add(EVENT_BACKLOG_MILLIS)));
            break;
        }
    }
    for some in old.chunks(SWEEP_WRITES) {
        decision
            .push(some.iter().map(|object| remove(object)).collect(), "the Events have expired");
    }
    decision.wake(next.max(Millis(now.0.saturating_add(EVENT_SWEEP_MILLIS))));
    decision
}

/// Returns the earliest time at which the Event can expire. An Event younger than an hour is not
/// decoded.
fn expires_at(view: &View, object: &Object, now: Millis) -> Millis {
    let kept = |since: Millis| Millis(view.timer_start(since).0.saturating_add(EVENT_KEPT_MILLIS));
    if kept(object.created) > now {
        return kept(object.created);
    }
    let value = object.value();
    let event = Event::new(&value);
    let times = [event.last_timestamp(), event.series().last_observed_time(), event.event_time()];
    let last = times.iter().filter_map(|time| time.millis()).max();
    kept(last.unwrap_or(object.created)).max(kept(object.created))
}
