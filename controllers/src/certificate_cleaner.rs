//! Deletes old CertificateSigningRequests: an hour after they were issued, denied or failed, and
//! otherwise after a day (upstream: `csrcleaner`). It does not parse certificates.
use crate::framework::controller::Controller;
use crate::framework::writes::remove;
use crate::limits::{REQUEST_ANSWERED_MILLIS, REQUEST_OPEN_MILLIS, SWEEP_COMMANDS};
use api::unstructured::{list, text};
use model::decision::Decision;
use model::object::Object;
use model::object::key::Key;
use model::revision::Millis;
use model::watch_event::{EventType, WatchEvent};
use store::context::Context;
use store::view::View;

const RESOURCE: &str = "certificatesigningrequests.certificates.k8s.io";

/// One key covers all requests, because there are few.
pub(crate) const CONTROLLER: Controller = Controller {
    name: "certificate_cleaner",
    keys,
    all,
    decide: |context, key| Ok(decide(context, key)),
};

fn keys(event: &WatchEvent, view: &View) -> Vec<Key> {
    if &*event.object.key.resource == RESOURCE && event.event_type != EventType::Deleted {
        all(view)
    } else {
        Vec::new()
    }
}

fn all(_view: &View) -> Vec<Key> {
    vec![Key::new(RESOURCE, "", "")]
}

fn decide(Context { view, now, .. }: Context<'_>, _key: &Key) -> Decision {
    let mut decision = Decision::default();
    for object in view.list(RESOURCE, None) {
        let end = expires_at(object);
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
fn expires_at(object: &Object) -> Millis {
    let value = object.value();
    let conditions = list(&value, "/status/conditions");
    let since = |kind: &str| {
        let found = conditions.iter().find(|condition| text(condition, "/type") == kind)?;
        let stamps = ["/lastUpdateTime", "/lastTransitionTime"];
        Some(
            stamps
                .iter()
                .find_map(|stamp| Millis::parse(text(found, stamp)))
                .unwrap_or(object.created),
        )
    };
    let issued = !text(&value, "/status/certificate").is_empty();
    let answered = since("Denied")
        .or_else(|| since("Failed"))
        .or_else(|| since("Approved").filter(|_| issued));
    match answered {
        Some(since) => Millis(since.0.saturating_add(REQUEST_ANSWERED_MILLIS)),
        None => Millis(object.created.0.saturating_add(REQUEST_OPEN_MILLIS)),
    }
}
