//! Deletes service account token Secrets whose ServiceAccount is missing or has another uid. The
//! API server fills in the tokens, because it has the signing key.
use crate::framework::controller::Controller;
use crate::framework::objects::ObjectError;
use crate::framework::writes::begin_deletion;
use api::kinds::core::service_account::{ACCOUNT_NAME, ACCOUNT_UID, TOKEN_SECRET};
use api::typed::core_v1::{Secret, ServiceAccount};
use model::decision::Decision;
use model::object::Object;
use model::object::key::Key;
use model::watch_event::{EventType, WatchEvent};
use store::context::Context;
use store::view::View;

pub(crate) const CONTROLLER: Controller = Controller { name: "token_secrets", keys, all, decide };

fn holds_token(secret: &Object) -> bool {
    &*secret.key.resource == Secret::RESOURCE && secret.facet.field("type") == Some(TOKEN_SECRET)
}

fn keys(event: &WatchEvent, view: &View) -> Vec<Key> {
    let object = &event.object;
    match &*object.key.resource {
        Secret::RESOURCE if event.event_type != EventType::Deleted && holds_token(object) => {
            vec![object.key.clone()]
        }
        ServiceAccount::RESOURCE if event.event_type != EventType::Modified => {
            let all = view
                .list(Secret::RESOURCE, Some(&object.key.namespace))
                .filter(|secret| holds_token(secret));
            all.map(|secret| secret.key.clone()).collect()
        }
        _ => Vec::new(),
    }
}

fn all(view: &View) -> Vec<Key> {
    view.list(Secret::RESOURCE, None)
        .filter(|secret| holds_token(secret))
        .map(|secret| secret.key.clone())
        .collect()
}

fn decide(Context { view, now, .. }: Context<'_>, key: &Key) -> Result<Decision, ObjectError> {
    let Some(secret) = view.get_key(key).filter(|secret| holds_token(secret)) else {
        return Ok(Decision::idle());
    };
    let value = secret.value();
    let annotation =
        |name: &str| Secret::new(&value).metadata().annotations().get(name).unwrap_or_default();
    let account = view.get(ServiceAccount::RESOURCE, &key.namespace, annotation(ACCOUNT_NAME));
    let uid = annotation(ACCOUNT_UID);
    if account.is_some_and(|account| uid.is_empty() || account.uid.to_string() == uid) {
        return Ok(Decision::idle());
    }
    Ok(Decision::one(
        begin_deletion(secret, "", now)?.into_iter().collect(),
        "the ServiceAccount does not exist",
    ))
}
