//! Creates the four standard namespaces and the two system PriorityClasses if they are missing.
//!
//! It never changes existing objects. The Service `kubernetes` is not created here, because it
//! needs an allocated address and the list of members.
use crate::framework::controller::Controller;
use crate::framework::objects::ObjectError;
use crate::framework::writes::create;
use api::kinds::core::service_account::{DEFAULT, default_account};
use api::typed::core_v1::{Namespace, ServiceAccount};
use api::typed::scheduling_v1::PriorityClass;
use model::decision::Decision;
use model::object::key::Key;
use model::watch_event::{EventType, WatchEvent};
use serde_json::{Value, json};
use store::context::Context;
use store::view::View;

pub(crate) const CONTROLLER: Controller = Controller { name: "bootstrap", keys, all, decide };

const NAMESPACES: [&str; 4] = ["default", "kube-system", "kube-public", "kube-node-lease"];

fn key() -> Key {
    Key::new("bootstrap", "", "")
}

fn keys(event: &WatchEvent, _view: &View) -> Vec<Key> {
    let is_affected = match &*event.object.key.resource {
        Namespace::RESOURCE => true,
        PriorityClass::RESOURCE => event.event_type == EventType::Deleted,
        _ => false,
    };
    if is_affected { vec![key()] } else { Vec::new() }
}

fn all(_view: &View) -> Vec<Key> {
    vec![key()]
}

fn decide(Context { view, .. }: Context<'_>, _key: &Key) -> Result<Decision, ObjectError> {
    let mut writes = Vec::new();
    for name in NAMESPACES {
        if view.get(Namespace::RESOURCE, "", name).is_none() {
            writes.push(create(Namespace::RESOURCE, &namespace(name))?);
            if view.get(ServiceAccount::RESOURCE, name, DEFAULT).is_none() {
                writes.push(create(ServiceAccount::RESOURCE, &default_account(name))?);
            }
        }
    }
    for (name, value) in
        [("system-cluster-critical", 2_000_000_000), ("system-node-critical", 2_000_001_000)]
    {
        if view.get(PriorityClass::RESOURCE, "", name).is_none() {
            writes.push(create(PriorityClass::RESOURCE, &priority_class(name, value))?);
        }
    }
    Ok(Decision::one(writes, ""))
}

fn namespace(name: &str) -> Value {
    json!({
        "apiVersion": "v1", "kind": "Namespace",
        "metadata": {"name": name, "labels": {"kubernetes.io/metadata.name": name}},
        "spec": {"finalizers": ["kubernetes"]},
        "status": {"phase": "Active"},
    })
}

fn priority_class(name: &str, value: i64) -> Value {
    let description = if name == "system-node-critical" {
        "Used for system critical pods that must not be moved from their current node."
    } else {
        "Used for system critical pods that must run in the cluster, but can be moved to another \
         node if necessary."
    };
    json!({
        "apiVersion": "scheduling.k8s.io/v1", "kind": "PriorityClass",
        "metadata": {"name": name, "generation": 1},
        "value": value, "description": description, "preemptionPolicy": "PreemptLowerPriority",
    })
}
