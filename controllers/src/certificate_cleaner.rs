//! Deletes old CertificateSigningRequests: an hour after they were issued, denied or failed, and
//! otherwise after a day (upstream: `csrcleaner`). It does not parse certificates.
use crate::framework::controller::Controller;
use crate::framework::writes::remove;
use crate::limits::{REQUEST_ANSWERED_MILLIS, REQUEST_OPEN_MILLIS, SWEEP_COMMANDS};
use api::typed::certificates_v1::{CertificateSigningRequest, CertificateSigningRequestStatus};
use model::decision::Decision;
use model::object::Object;
use model::object::key::Key;
use model::revision::Millis;
use model::watch_event::{EventType, WatchEvent};
use store::context::Context;
use store::view::View;

/// One key covers all requests, because there are few.
pub(crate) const CONTROLLER: Controller = Controller {
    name: "certificate_cleaner",
    keys,
    all,
    decide: |context, key| Ok(decide(context, key)),
};

fn keys(event: &WatchEvent, view: &View) -> Vec<Key> {
    if &*event.object.key.resource == CertificateSigningRequest::RESOURCE
        && event.event_type != EventType::Deleted
    {
        all(view)
    } else {
        Vec::new()
    }
}

fn all(_view: &View) -> Vec<Key> {
    vec![Key::new(CertificateSigningRequest::RESOURCE, "", "")]
}

fn decide(Context { view, now, .. }: Context<'_>, _key: &Key) -> Decision {
    let mut decision = Decision::default();
    for object in view.list(CertificateSigningRequest::RESOURCE, None) {
        let end = expires_at(view, object);
        if end > now {
            decision.wake(end);
        } else if decision.commands.len() < SWEEP_COMMANDS {
            decision.push(vec![remove(object)], "the request has expired");
        } else {
            decision.wake(now);
        }
    }
    decision
}

/// Returns when the request expires.
fn expires_at(view: &View, object: &Object) -> Millis {
    let value = object.value();
    let status = CertificateSigningRequest::new(&value).status();
    let since = |kind| condition_time(status, kind, object.created);
    let issued = if status.certificate().is_empty() { None } else { since("Approved") };
    let answered = since("Denied").or_else(|| since("Failed")).or(issued);
    match answered {
        Some(since) => Millis(view.timer_start(since).0.saturating_add(REQUEST_ANSWERED_MILLIS)),
        None => Millis(view.timer_start(object.created).0.saturating_add(REQUEST_OPEN_MILLIS)),
    }
}

/// Returns when the request got the condition `kind`, or `created` if the condition has no time.
fn condition_time(
    status: CertificateSigningRequestStatus<'_>,
    kind: &str,
    created: Millis,
) -> Option<Millis> {
    let found = status.conditions().iter().find(|condition| condition.r#type() == kind)?;
    let times = [found.last_update_time(), found.last_transition_time()];
    Some(times.iter().find_map(|time| time.millis()).unwrap_or(created))
}
