//! Deletes expired bootstrap tokens, including join tokens (upstream: `token-cleaner`).
use crate::framework::controller::Controller;
use crate::framework::writes::remove;
use crate::limits::SWEEP_COMMANDS;
use api::typed::core_v1::Secret;
use model::decision::Decision;
use model::object::Object;
use model::object::key::Key;
use model::reserved_names::JOIN_TOKEN_PREFIX;
use model::revision::Millis;
use model::watch_event::{EventType, WatchEvent};
use store::context::Context;
use store::view::View;

const NAMESPACE: &str = "kube-system";

/// One key covers all tokens, because there are few.
pub(crate) const CONTROLLER: Controller = Controller {
    name: "token_cleaner",
    keys,
    all,
    decide: |context, key| Ok(decide(context, key)),
};

fn keys(event: &WatchEvent, view: &View) -> Vec<Key> {
    if event.event_type != EventType::Deleted && is_token(&event.object) {
        all(view)
    } else {
        Vec::new()
    }
}

fn is_token(object: &Object) -> bool {
    let key = &object.key;
    &*key.resource == Secret::RESOURCE
        && &*key.namespace == NAMESPACE
        && key.name.starts_with(JOIN_TOKEN_PREFIX)
}

fn all(_view: &View) -> Vec<Key> {
    vec![Key::new(Secret::RESOURCE, NAMESPACE, "")]
}

fn decide(Context { view, now, .. }: Context<'_>, _key: &Key) -> Decision {
    let mut decision = Decision::default();
    for object in view.list(Secret::RESOURCE, Some(NAMESPACE)).filter(|object| is_token(object)) {
        let Some(end) = expires(object) else { continue };
        // A token from a time that was set back keeps its lifetime, and not its date.
        let end = end - object.created.since(view.timer_start(object.created));
        if end > now {
            decision.wake(end);
        } else if decision.commands.len() < SWEEP_COMMANDS {
            decision.push(vec![remove(object)], "the token has expired");
        } else {
            decision.wake(now);
        }
    }
    decision
}

/// Returns the expiry time, or `None` if the Secret has none, is no bootstrap token, or is being
/// deleted.
fn expires(object: &Object) -> Option<Millis> {
    let value = object.value();
    let secret = Secret::new(&value);
    if secret.r#type() != "bootstrap.kubernetes.io/token" || object.facet.deleting.is_some() {
        return None;
    }
    let expiration = api::format::base64::decode(secret.data().get("expiration")?)?;
    Millis::parse(std::str::from_utf8(&expiration).ok()?)
}
