//! Keeps the ServiceAccount `default` and the ConfigMap `kube-root-ca.crt` in each namespace
//! (upstream: `serviceaccount`, `rootcacertpublisher`).
//!
//! Both are created with the namespace. This controller recreates them after a deletion, and copies
//! the certificate from the ConfigMap `kube-system/cluster-ca`.
use crate::framework::controller::Controller;
use crate::framework::objects::{ObjectError, or_warning};
use crate::framework::writes::{create, replace};
use api::kinds::core::service_account::{AUTHORITY, DEFAULT, ROOT_CA, default_account, root_ca};
use api::typed::core_v1::{ConfigMap, Namespace, ServiceAccount};
use model::decision::Decision;
use model::object::Object;
use model::object::key::Key;
use model::watch_event::WatchEvent;
use serde_json::json;
use std::sync::Arc;
use store::context::Context;
use store::view::View;

pub(crate) const CONTROLLER: Controller = Controller { name: "service_account", keys, all, decide };

fn keys(event: &WatchEvent, view: &View) -> Vec<Key> {
    let key = &event.object.key;
    let of_namespace = |name: &str| vec![Key::new(Namespace::RESOURCE, "", name)];
    match (&*key.resource, &*key.name) {
        (Namespace::RESOURCE, name) => of_namespace(name),
        (ServiceAccount::RESOURCE, DEFAULT) | (ConfigMap::RESOURCE, ROOT_CA) => {
            of_namespace(&key.namespace)
        }
        (ConfigMap::RESOURCE, name) if (&*key.namespace, name) == AUTHORITY => all(view),
        _ => Vec::new(),
    }
}

fn all(view: &View) -> Vec<Key> {
    view.list(Namespace::RESOURCE, None).map(|object| object.key.clone()).collect()
}

fn decide(Context { view, now, .. }: Context<'_>, key: &Key) -> Result<Decision, ObjectError> {
    let live = |object: &&Arc<Object>| object.facet.deleting.is_none();
    let Some(namespace) = view.get_key(key).filter(live).map(|object| &*object.key.name) else {
        return Ok(Decision::idle());
    };
    let mut decision = Decision::default();
    if view.get(ServiceAccount::RESOURCE, namespace, DEFAULT).is_none() {
        decision.push(vec![create(ServiceAccount::RESOURCE, &default_account(namespace))?], "");
    }
    let source =
        view.get(ConfigMap::RESOURCE, AUTHORITY.0, AUTHORITY.1).map(|object| object.value());
    let authority = source
        .as_ref()
        .and_then(|value| ConfigMap::new(value).data().get("ca.crt"))
        .filter(|text| !text.is_empty());
    let Some(authority) = authority else { return Ok(decision) };
    let write = match view.get(ConfigMap::RESOURCE, namespace, ROOT_CA) {
        None => Some(create(ConfigMap::RESOURCE, &root_ca(namespace, authority))?),
        Some(object) => {
            let mut value = object.value();
            ConfigMap::FIELD.data().set(&mut value, json!({"ca.crt": authority}));
            or_warning(view, now, replace(object, &value))
        }
    };
    decision.push(write.into_iter().collect(), "");
    Ok(decision)
}
