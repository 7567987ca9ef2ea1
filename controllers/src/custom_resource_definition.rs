//! Finalizes deleted CustomResourceDefinitions and resolves name conflicts (upstream:
//! `CRDFinalizer`, `NamingConditionController`).
//!
//! The custom resources are deleted first, then the definition. A definition that waits for a name
//! gets it when the name becomes free.
use crate::framework::controller::Controller;
use crate::framework::objects::{ObjectError, or_warning};
use crate::framework::writes::{batch, begin_deletion, drop_finalizer, replace};
use crate::limits::SWEEP_COMMANDS;
use api::kinds::apiextensions::custom_resource_definition::FINALIZER;
use api::kinds::apiextensions::custom_resource_definition::names::{self, AcceptedNames};
use api::kinds::apiextensions::custom_resource_definition::outline::{
    self, DEFINITIONS as RESOURCE,
};
use model::decision::Decision;
use model::object::Object;
use model::object::key::Key;
use model::revision::Millis;
use model::watch_event::{EventType, WatchEvent};
use std::sync::Arc;
use store::context::Context;
use store::view::View;

pub(crate) const CONTROLLER: Controller = Controller { name: "definition", keys, all, decide };

fn is_finalizing(definition: &&Arc<Object>) -> bool {
    definition.facet.deleting.is_some() && definition.facet.finalizers
}

/// Returns the deleted definition whose objects have changed, and the definitions that may get a
/// name for which they wait.
fn keys(event: &WatchEvent, view: &View) -> Vec<Key> {
    let key = &event.object.key;
    // The resource of a custom object is the name of its definition.
    let name = if &*key.resource == RESOURCE { &key.name } else { &key.resource };
    let matters = &*key.resource == RESOURCE
        || matches!(event.event_type, EventType::Added | EventType::Deleted);
    let mut keys = Vec::new();
    if matters && let Some(definition) = view.get(RESOURCE, "", name).filter(is_finalizing) {
        keys.push(definition.key.clone());
    }

    if &*key.resource == RESOURCE {
        let frees_names = event.before.as_ref().is_some_and(|before| {
            outline::accepted_names(before) != outline::accepted_names(&event.object)
        }) || event.event_type == EventType::Deleted;
        let affected = view.list(RESOURCE, None).filter(|other| {
            other.key == *key
                || frees_names && outline::group(other) == outline::group(&event.object)
        });
        keys.extend(affected.filter(waits_for_names).map(|other| other.key.clone()));
        keys.dedup();
    }
    keys
}

/// Whether some of the definition's names are not accepted yet.
fn waits_for_names(definition: &&Arc<Object>) -> bool {
    !names::accepted(&outline::names_and_status(definition))
}

fn all(view: &View) -> Vec<Key> {
    view.list(RESOURCE, None)
        .filter(|definition| is_finalizing(definition) || waits_for_names(definition))
        .map(|definition| definition.key.clone())
        .collect()
}

/// Deletes the objects of a deleted definition in batches, and removes its finalizer when none is
/// left. Any other definition may only need its names accepted.
fn decide(Context { view, now, .. }: Context<'_>, key: &Key) -> Result<Decision, ObjectError> {
    let Some(definition) = view.get_key(key) else { return Ok(Decision::idle()) };
    if !is_finalizing(&definition) {
        return accept_names(view, definition, now);
    }
    let resource = &*key.name;
    // A definition with a built-in name is invalid. If one exists anyway, it must not delete the
    // built-in objects.
    let builtin = api::kinds::builtin().iter().any(|kind| *kind.resource == *resource);
    if builtin || view.count(resource, None) == 0 {
        let write = drop_finalizer(definition, FINALIZER);
        return Ok(Decision::one(write.into_iter().collect(), "no objects of its kind are left"));
    }
    let mut decision = Decision::default();
    let mut writes = view
        .list(resource, None)
        .filter_map(|object| or_warning(view, now, begin_deletion(object, "", now)));
    for _ in 0..SWEEP_COMMANDS {
        decision.push(
            batch(&mut writes),
            format!("the CustomResourceDefinition {resource} is being deleted"),
        );
    }
    Ok(decision)
}

/// Accepts the requested names that are free now.
fn accept_names(
    view: &View,
    definition: &Arc<Object>,
    now: Millis,
) -> Result<Decision, ObjectError> {
    if !waits_for_names(&definition) || definition.facet.deleting.is_some() {
        return Ok(Decision::idle());
    }
    let before = definition.value();
    let mut after = before.clone();
    let taken = AcceptedNames::of_others(view, &before);
    names::update_status(&mut after, &taken, now);
    if before == after {
        return Ok(Decision::idle());
    }
    Ok(Decision::one(
        replace(definition, &after)?.into_iter().collect(),
        "update the accepted names",
    ))
}
