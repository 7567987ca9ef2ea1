//! Garbage: what is owned goes with its last owner, in the background, before it (foreground) or not at all (orphan).
//! It never takes an object whose owner's kind nobody knows, nor an object of the cluster for an owner in a namespace.
use crate::framework::controller::Controller;
use crate::framework::events;
use crate::framework::owner_lookup::{self, OwnerLookup};
use crate::framework::owner_references::without_owners;
use crate::framework::writes::{batch, begin_deletion, drop_finalizer, replace};
use crate::limits::SWEEP_DRAFTS;
use api::command::{Change, Write};
use api::decision::Decision;
use api::event_recorder::KubernetesEvent;
use api::injected_bugs::{Bug, injected};
use api::object::Object;
use api::object::key::Key;
use api::revision::Millis;
use api::unstructured::{list, set, text};
use api::watch_event::{EventType, WatchEvent};
use serde_json::Value;
use std::sync::Arc;
use store::view::View;

/// Who writes the events, as in Kubernetes.
const COMPONENT: &str = "garbage-collector-controller";
const ORPHAN: &str = "orphan";
const FOREGROUND: &str = "foregroundDeletion";

/// Keys are objects of any kind: those that are owned, and those that end with a word about what they own.
pub(crate) const CONTROLLER: Controller = Controller { name: "garbage", keys, all, decide };

fn keys(event: &WatchEvent, view: &View) -> Vec<Key> {
    let object = &event.object;
    let before = event.before.as_deref();
    let mut keys = Vec::new();
    let gone = event.act == EventType::Deleted;
    let ending = |object: &Object| object.facet.deleting.is_some() && object.facet.finalizers;
    let owners_changed = before.is_none_or(|before| before.facet.owners != object.facet.owners);
    if !gone && ((owners_changed && !object.facet.owners.is_empty()) || ending(object)) {
        keys.push(object.key.clone());
    }
    if gone || (ending(object) && !before.is_some_and(ending)) {
        keys.extend(view.list_by_owner(object.uid).map(|dependent| dependent.key.clone()));
    }
    // An owner in its foreground deletion waits for this one to go, or to be let go.
    if let Some(before) = before.filter(|before| !before.facet.owners.is_empty() && (gone || owners_changed)) {
        let value = before.value();
        let references = list(&value, "/metadata/ownerReferences").iter();
        keys.extend(references.filter_map(|reference| owner_lookup::key(view, &before.key.namespace, reference)));
    }
    keys.retain(|key| view.get_key(key).is_some_and(|object| !object.facet.owners.is_empty() || ending(object)));
    keys
}

fn all(view: &View) -> Vec<Key> {
    let concerned = |object: &&Arc<Object>| {
        !object.facet.owners.is_empty() || (object.facet.deleting.is_some() && object.facet.finalizers)
    };
    view.all().filter(concerned).map(|object| object.key.clone()).collect()
}

fn decide(view: &View, key: &Key, now: Millis) -> Decision {
    let Some(object) = view.get_key(key) else { return Decision::idle() };
    if object.facet.deleting.is_some() {
        return end(view, object);
    }
    if object.facet.owners.is_empty() { Decision::idle() } else { own(view, object, now) }
}

fn has_finalizer(object: &Object, name: &str) -> bool {
    object.facet.finalizers && list(&object.value(), "/metadata/finalizers").iter().any(|finalizer| finalizer == name)
}

/// An object that ends: its dependents are let go first, or gone first, as its finalizers say.
fn end(view: &View, object: &Arc<Object>) -> Decision {
    if has_finalizer(object, ORPHAN) {
        let uid = object.uid.to_string();
        let released = |dependent: &Arc<Object>| replace(dependent, &without_owners(dependent, |owner| owner == uid));
        let mut writes = view.list_by_owner(object.uid).filter_map(released).peekable();
        if writes.peek().is_none() {
            return Decision::one(drop_finalizer(object, ORPHAN).into_iter().collect(), "no dependents left to let go");
        }
        let mut decision = Decision::default();
        for _ in 0..SWEEP_DRAFTS {
            decision.push(batch(&mut writes), format!("let go by {}", object.key));
        }
        return decision;
    }
    let blocks =
        |dependent: &Arc<Object>| dependent.facet.owners.iter().any(|owner| owner.uid == object.uid.0 && owner.block);
    if has_finalizer(object, FOREGROUND) && !view.list_by_owner(object.uid).any(blocks) {
        return Decision::one(drop_finalizer(object, FOREGROUND).into_iter().collect(), "no dependents left");
    }
    Decision::idle()
}

/// An owned object: it stays while one of its owners does.
fn own(view: &View, object: &Arc<Object>, now: Millis) -> Decision {
    let value = object.value();
    let (mut solid, mut gone, mut waiting, mut events) = (0, Vec::new(), Vec::new(), Vec::new());
    for reference in list(&value, "/metadata/ownerReferences") {
        let uid = text(reference, "/uid").to_owned();
        match owner_lookup::find(view, &object.key.namespace, reference) {
            OwnerLookup::Unknown => return Decision::idle(),
            OwnerLookup::Invalid => {
                let event = invalid_namespace(view, &value, reference, now);
                return Decision::one(
                    event.into_iter().collect(),
                    "an object of the cluster names an owner in a namespace",
                );
            }
            OwnerLookup::Gone => {
                if owner_lookup::anywhere(view, reference) {
                    events.extend(invalid_namespace(view, &value, reference, now));
                }
                gone.push(uid);
            }
            OwnerLookup::There(owner) if owner.facet.deleting.is_some() && has_finalizer(owner, FOREGROUND) => {
                waiting.push(uid)
            }
            OwnerLookup::There(owner) if injected(Bug::CollectsYoung) && owner.created.0 + 1_000 > now.0 => {
                gone.push(uid)
            }
            OwnerLookup::There(_) => solid += 1,
        }
    }
    if solid > 0 {
        if gone.is_empty() && waiting.is_empty() {
            return Decision::idle();
        }
        let left = without_owners(object, |uid| gone.iter().chain(&waiting).any(|gone| gone == uid));
        return Decision::one(replace(object, &left).into_iter().chain(events).collect(), "some owners are gone");
    }
    let mut dependents = view.list_by_owner(object.uid).peekable();
    if waiting.is_empty() || dependents.peek().is_none() {
        let deletion = begin_deletion(object, "", now);
        return Decision::one(deletion.into_iter().chain(events).collect(), "its owners are gone");
    }
    // Its own dependents go before it too. If one of them is already waiting for its dependents, the owners may stand in a circle:
    // this one then no longer blocks its owner.
    let circle = dependents.any(|dependent| dependent.facet.deleting.is_some() && has_finalizer(dependent, FOREGROUND));
    let write = begin_deletion(object, FOREGROUND, now);
    let write = if circle { write.and_then(|write| unblocked(object, &write)) } else { write };
    Decision::one(write.into_iter().collect(), "its owner waits for it to go")
}

/// The event that says that the owner is not in the namespace of `value`, unless it has been written.
fn invalid_namespace(view: &View, value: &Value, reference: &Value, now: Millis) -> Option<Write> {
    let part = |pointer: &str| text(reference, pointer);
    let namespace = text(value, "/metadata/namespace");
    let owner = format!(
        "[{}/{}, namespace: {namespace}, name: {}, uid: {}]",
        part("/apiVersion"),
        part("/kind"),
        part("/name"),
        part("/uid")
    );
    let message = format!("ownerRef {owner} does not exist in namespace {namespace:?}");
    let report =
        KubernetesEvent { component: COMPONENT, warning: true, reason: "OwnerRefInvalidNamespace", message: &message };
    if view.get_key(&report.key(value)).is_some() { None } else { events::write(view, value, report, now) }
}

/// The same write, with owner references that block nobody.
fn unblocked(object: &Object, write: &Write) -> Option<Write> {
    let Change::Put(body) = &write.change else { return Some(write.clone()) };
    let mut value: Value = api::codec::json::value(&body.text)?;
    let mut owners = list(&value, "/metadata/ownerReferences").to_vec();
    for owner in &mut owners {
        owner["blockOwnerDeletion"] = false.into();
    }
    set(&mut value, &["metadata", "ownerReferences"], owners);
    replace(object, &value)
}
