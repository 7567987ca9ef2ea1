//! The garbage collector: deletes objects whose owners are all deleted, and implements foreground
//! and orphan deletion.
//!
//! It never deletes an object with an owner of an unknown or aggregated kind, or a cluster-scoped
//! object with a namespaced owner.
//!
//! It keeps no graph of its own, because the view indexes objects by their owners. Each object is a
//! key, and is decided in one of two roles. A dependent is deleted when it has no live owner. An
//! owner that is being deleted loses its finalizer `orphan` when its dependents are released, and
//! `foregroundDeletion` when none of them blocks it any more.
use crate::framework::controller::Controller;
use crate::framework::events;
use crate::framework::objects::{ObjectError, or_warning};
use crate::framework::owner_lookup::{self, OwnerLookup};
use crate::framework::owner_references::without_owners;
use crate::framework::writes::{batch, begin_deletion, drop_finalizer, has_finalizer, replace};
use crate::limits::{OWNER_SEARCHES_MAX, SWEEP_COMMANDS};
use api::event_recorder::KubernetesEvent;
use api::typed::meta_v1::OwnerReference;
use api::typed::{AnyObject, FromJson, List};
use model::command::{Change, Write};
use model::decision::Decision;
use model::injected_bugs::{Bug, injected};
use model::object::Object;
use model::object::key::Key;
use model::revision::Millis;
use model::watch_event::{EventType, WatchEvent};
use serde_json::Value;
use std::collections::BTreeSet;
use std::sync::Arc;
use store::context::Context;
use store::view::View;

/// The source component of Events, as in Kubernetes.
const COMPONENT: &str = "garbage-collector-controller";
const ORPHAN: &str = "orphan";
const FOREGROUND: &str = "foregroundDeletion";

/// Keys are objects of any kind that have owners, or that are being deleted and have finalizers.
pub(crate) const CONTROLLER: Controller = Controller { name: "garbage", keys, all, decide };

/// Returns the changed object, its dependents and its owners, as far as the event concerns them.
fn keys(event: &WatchEvent, view: &View) -> Vec<Key> {
    let object = &event.object;
    let before = event.before.as_deref();
    let mut keys = Vec::new();
    let deleted = event.event_type == EventType::Deleted;
    let owners_changed = before.is_none_or(|before| before.facet.owners != object.facet.owners);

    let has_new_owners = owners_changed && !object.facet.owners.is_empty();
    if !deleted && (has_new_owners || is_finalizing(object)) {
        keys.push(object.key.clone());
    }

    // The dependents follow when their owner is removed, or when its deletion begins. A second
    // deletion can change the policy.
    let policy = |object: &Object| is_finalizing(object).then(|| has_finalizer(object, FOREGROUND));
    let has_new_policy = is_finalizing(object)
        && before.and_then(policy) != policy(object)
        && !(before.is_some_and(is_finalizing) && injected(Bug::DeletionPolicyChangeMissed));
    model::mark!("deletion-policy-changed", if has_new_policy && before.is_some_and(is_finalizing));
    if deleted || has_new_policy {
        keys.extend(view.list_by_owner(object.uid).map(|dependent| dependent.key.clone()));
    }

    // An owner in foreground deletion may be waiting for this dependent.
    if let Some(before) =
        before.filter(|before| !before.facet.owners.is_empty() && (deleted || owners_changed))
        && (deleted || !injected(Bug::ReleasedDependentMissed))
    {
        let value = AnyObject::FIELD.metadata().owner_references().decode(before);
        let references = List::<OwnerReference<'_>>::from_json(&value).iter();
        keys.extend(
            references
                .filter_map(|reference| owner_lookup::key(view, &before.key.namespace, reference)),
        );
    }

    keys.retain(|key| {
        view.get_key(key)
            .is_some_and(|object| !object.facet.owners.is_empty() || is_finalizing(object))
    });
    keys
}

/// Whether the object is being deleted and waits for a finalizer.
fn is_finalizing(object: &Object) -> bool {
    object.facet.deleting.is_some() && object.facet.finalizers
}

/// Whether the object is being deleted and waits for its dependents.
fn is_in_foreground_deletion(object: &Object) -> bool {
    object.facet.deleting.is_some() && has_finalizer(object, FOREGROUND)
}

fn all(view: &View) -> Vec<Key> {
    let concerned =
        view.all().filter(|object| may_lack_owner(view, object) || is_finalizing(object));
    concerned.map(|object| object.key.clone()).collect()
}

/// Whether an owner is missing, is being deleted, or is of a custom kind. It reads only facets,
/// because a new leader asks this about every object.
fn may_lack_owner(view: &View, object: &Object) -> bool {
    let is_live = |owner| owner_lookup::is_live_builtin(view, &object.key.namespace, owner);
    !object.facet.owners.iter().all(is_live)
}

fn decide(Context { view, now, .. }: Context<'_>, key: &Key) -> Result<Decision, ObjectError> {
    let Some(object) = view.get_key(key) else { return Ok(Decision::idle()) };
    if object.facet.deleting.is_some() {
        return Ok(finalize_owner(view, object, now));
    }
    Ok(if object.facet.owners.is_empty() {
        Decision::idle()
    } else {
        collect_dependent(view, object, now)?
    })
}

/// Handles the finalizers `orphan` and `foregroundDeletion` of an object that is being deleted.
fn finalize_owner(view: &View, object: &Arc<Object>, now: Millis) -> Decision {
    if has_finalizer(object, ORPHAN) {
        let uid = object.uid.to_string();
        let releases = view
            .list_by_owner(object.uid)
            .map(|dependent| replace(dependent, &without_owners(dependent, |owner| owner == uid)));
        let mut writes = releases.filter_map(|write| or_warning(view, now, write)).peekable();
        // The finalizer goes last. A dependent that still named a removed owner would be deleted.
        if writes.peek().is_none() {
            return Decision::one(
                drop_finalizer(object, ORPHAN).into_iter().collect(),
                "all dependents are orphaned",
            );
        }
        model::mark!("dependents-orphaned");
        let mut decision = Decision::default();
        for _ in 0..SWEEP_COMMANDS {
            decision.push(batch(&mut writes), format!("orphaned by {}", object.key));
        }
        return decision;
    }

    if has_finalizer(object, FOREGROUND) && !is_blocked(view, object) {
        model::mark!("foreground-deletion-finished");
        return Decision::one(
            drop_finalizer(object, FOREGROUND).into_iter().collect(),
            "no dependents left",
        );
    }
    Decision::idle()
}

/// Whether a dependent refers to `object` with `blockOwnerDeletion`.
fn is_blocked(view: &View, object: &Object) -> bool {
    view.list_by_owner(object.uid).any(|dependent| {
        dependent.facet.owners.iter().any(|owner| owner.uid == object.uid.0 && owner.block)
    })
}

/// Deletes a dependent that has no live owner. Otherwise removes its references to deleted owners.
fn collect_dependent(
    view: &View,
    object: &Arc<Object>,
    now: Millis,
) -> Result<Decision, ObjectError> {
    // Sort the owners into live ones, deleted ones, and those that wait for their dependents in a
    // foreground deletion. If any owner cannot be looked up, it may exist, so the object stays.
    let references = AnyObject::FIELD.metadata().owner_references().decode(object);
    let mut live = 0;
    let mut deleted = BTreeSet::new();
    let mut waiting = BTreeSet::new();
    let mut events = None;
    for reference in List::<OwnerReference<'_>>::from_json(&references) {
        let uid = reference.uid();
        match owner_lookup::find(view, &object.key.namespace, reference) {
            OwnerLookup::Unknown => return Ok(Decision::idle()),
            OwnerLookup::Invalid => {
                let event = invalid_namespace(view, &object.value(), reference, now);
                return Ok(Decision::one(
                    event.into_iter().collect(),
                    "a cluster-scoped object has a namespaced owner",
                ));
            }
            OwnerLookup::NotFound => {
                // A recording of another cluster may lack the owner's whole resource.
                let owner = owner_lookup::key(view, &object.key.namespace, reference);
                if owner.is_some_and(|owner| view.is_unrecorded(&owner.resource)) {
                    return Ok(Decision::idle());
                }

                // An owner in another namespace counts as deleted, and one Event explains that. The
                // search passes over many namespaces, so it is made for only a few owners.
                let is_new = deleted.insert(uid);
                let may_search = is_new && deleted.len() <= OWNER_SEARCHES_MAX && events.is_none();
                if may_search && owner_lookup::anywhere(view, reference) {
                    events = invalid_namespace(view, &object.value(), reference, now);
                }
            }
            OwnerLookup::Found(owner) if is_in_foreground_deletion(owner) => {
                waiting.insert(uid);
            }
            OwnerLookup::Found(owner)
                if injected(Bug::NewOwnerIgnored) && owner.created.0 + 1_000 > now.0 =>
            {
                deleted.insert(uid);
            }
            OwnerLookup::Found(_) => live += 1,
        }
    }

    // One live owner keeps the object. The other references go, so that no owner waits for it.
    if live > 0 {
        if deleted.is_empty() && waiting.is_empty() {
            return Ok(Decision::idle());
        }
        model::mark!("dependent-kept-by-other-owner");
        let left = without_owners(object, |uid| deleted.contains(uid) || waiting.contains(uid));
        return Ok(Decision::one(
            replace(object, &left)?.into_iter().chain(events).collect(),
            "some owners were deleted",
        ));
    }

    // An ordinary deletion is enough, unless an owner must also wait for the object's dependents.
    let mut dependents = view.list_by_owner(object.uid).peekable();
    if waiting.is_empty() || dependents.peek().is_none() {
        // The empty text means that no finalizer is added.
        let deletion = begin_deletion(object, "", now)?;
        return Ok(Decision::one(
            deletion.into_iter().chain(events).collect(),
            "all owners were deleted",
        ));
    }

    model::mark!("foreground-deletion-cascaded");
    // Delete this object in the foreground too. If one of its dependents is already in foreground
    // deletion, the owner references may form a cycle. To break it, this object stops blocking its
    // owners.
    let cycle = dependents.any(|dependent| is_in_foreground_deletion(dependent));
    let write = begin_deletion(object, FOREGROUND, now)?;
    let write = match write {
        Some(write) if cycle => unblocked(object, &write)?,
        write => write,
    };
    Ok(Decision::one(write.into_iter().collect(), "foreground deletion of the owner"))
}

/// Returns the Event `OwnerRefInvalidNamespace` for `value`, unless it already exists.
fn invalid_namespace(
    view: &View,
    value: &Value,
    reference: OwnerReference<'_>,
    now: Millis,
) -> Option<Write> {
    let namespace = AnyObject::new(value).metadata().namespace();
    let owner = format!(
        "[{}/{}, namespace: {namespace}, name: {}, uid: {}]",
        reference.api_version(),
        reference.kind(),
        reference.name(),
        reference.uid()
    );
    let message = format!("ownerRef {owner} does not exist in namespace {namespace:?}");
    let report = KubernetesEvent {
        component: COMPONENT,
        warning: true,
        reason: "OwnerRefInvalidNamespace",
        message: &message,
    };
    events::write_once(view, value, report, now)
}

/// Returns the same write with `blockOwnerDeletion: false` on all owner references.
fn unblocked(object: &Object, write: &Write) -> Result<Option<Write>, ObjectError> {
    let Change::Put(body) = &write.change else { return Ok(Some(write.clone())) };
    let mut value: Value = model::json::value(&body.text).expect("an encoded object is valid JSON");
    for owner in AnyObject::FIELD.metadata().owner_references().items_mut(&mut value) {
        OwnerReference::FIELD.block_owner_deletion().set(owner, false);
    }
    replace(object, &value)
}
