//! What controllers remember about a user's object, such as the backoff of a Job.
//!
//! Kubernetes' controllers keep this in their process. Rutter's are pure, so it must be in the log.
//! It cannot be in the object, because tools such as Terraform take an annotation that they have
//! not written for drift. So it is in a second object, the *memory*, which the API does not serve.
//!
//! A controller works on one value all the same: [`load`] adds the memory to the object as
//! annotations, and [`store`] separates the two again.
use crate::typed::AnyObject;
use crate::typed::apps_v1::StatefulSet;
use crate::typed::autoscaling_v2::HorizontalPodAutoscaler;
use crate::typed::batch_v1::Job;
use crate::typed::core_v1::{ConfigMap, Namespace, PersistentVolume};
use crate::writes::{self, WriteError};
use model::command::{Change, Condition, Write};
use model::object::Object;
use model::object::key::Key;
use model::object::reader::ObjectReader;
use serde_json::{Map, Value, json};
use std::sync::Arc;

/// The storage resource. A memory is in the namespace of its object, and is named after its uid.
pub const RESOURCE: &str = "memories.rutter.dev";

/// An autoscaler's last measurement.
pub const MEASUREMENT: &str = "rutter.dev/measurement";
/// An autoscaler's recent recommendations and scalings.
pub const SCALING_HISTORY: &str = "rutter.dev/scaling-history";
/// The scale of an autoscaler's target on an aggregated API server.
pub const TARGET_SCALE: &str = "rutter.dev/target-scale";
/// The number of a Job's pods that have failed since one succeeded, and the time of the last.
pub const JOB_BACKOFF: &str = "rutter.dev/job-back-off";
/// The failure count of each ordinal of a StatefulSet, as a JSON object.
pub const FAILED_PODS: &str = "rutter.dev/failed-pods";
/// The node and the revision of the last attachment of a volume for one writer. Each attachment
/// changes it, so a late command conflicts with a newer one.
pub const LAST_ATTACHED: &str = "rutter.dev/last-attached";
/// The last node that was added under the cloud's settings. Each command for new nodes changes it,
/// so two such commands conflict, and cannot exceed a group's limit together.
pub const LAST_ADDED: &str = "cloud.rutter.dev/last-added";

/// The resources whose objects can have a memory, each with the annotations that belong there.
pub const REMEMBERED: [(&str, &[&str]); 5] = [
    (HorizontalPodAutoscaler::RESOURCE, &[MEASUREMENT, SCALING_HISTORY, TARGET_SCALE]),
    (Job::RESOURCE, &[JOB_BACKOFF]),
    (StatefulSet::RESOURCE, &[FAILED_PODS]),
    (PersistentVolume::RESOURCE, &[LAST_ATTACHED]),
    (ConfigMap::RESOURCE, &[LAST_ADDED]),
];

/// Decodes `object`, with its memory as annotations.
#[must_use]
pub fn load(cluster: &dyn ObjectReader, object: &Object) -> Value {
    let mut value = object.value();
    let Some(memory) = find(cluster, object) else { return value };
    for (name, text) in memory.value_at(&["values"]).as_object().into_iter().flatten() {
        value["metadata"]["annotations"][name] = text.clone();
    }
    value
}

/// Returns the writes that replace `object` and its memory with `value`, which derives from
/// [`load`]. They must share a command. There are none if nothing changes.
///
/// # Errors
/// If the change makes the object invalid, or one of the two too large.
pub fn store(
    cluster: &dyn ObjectReader,
    object: &Object,
    mut value: Value,
) -> Result<Vec<Write>, WriteError> {
    let memory = write_memory(cluster, object, take_values(object, &mut value))?;
    let mut own = writes::update_if_changed(object, &value)?;
    if memory.is_some() {
        // The memory was derived from this revision of the object.
        own.get_or_insert_with(|| at_revision(object, Change::Check));
    }
    Ok(own.into_iter().chain(memory).collect())
}

/// Returns the memory of `object`, if it has one.
#[must_use]
pub fn find(cluster: &dyn ObjectReader, object: &Object) -> Option<Arc<Object>> {
    if annotations_of(&object.key.resource).is_empty() {
        return None;
    }
    cluster.get(RESOURCE, &object.key.namespace, &object.uid.to_string())
}

/// Returns the key of the object that `memory` was written for.
#[must_use]
pub fn owner(memory: &Object) -> Option<Key> {
    let of = memory.value_at(&["of"]);
    Some(Key::new(of["resource"].as_str()?, &memory.key.namespace, of["name"].as_str()?))
}

/// Whether the stored object may have annotations that belong into its memory.
#[must_use]
pub fn is_in_annotations(object: &Object) -> bool {
    annotations_of(&object.key.resource)
        .iter()
        .any(|name| object.mentions(&["metadata", "annotations"], name))
}

/// Undoes what a user has written to the annotations of the memory, in the object `new` that
/// replaces `old`. Returns a warning for each. Such a value would otherwise move into the memory,
/// where it would steer the controller, and nobody could see or remove it.
pub fn discard_user_values(resource: &str, old: Option<&Value>, new: &mut Value) -> Vec<String> {
    let mut warnings = Vec::new();
    for name in annotations_of(resource) {
        let annotations = new.get_mut("metadata").and_then(|all| all.get_mut("annotations"));
        let Some(Value::Object(annotations)) = annotations else { break };
        let stored = old.and_then(|old| old["metadata"]["annotations"].get(name));
        if annotations.get(*name).is_none_or(|value| Some(value) == stored) {
            continue;
        }
        match stored {
            Some(stored) => annotations.insert((*name).to_owned(), stored.clone()),
            None => annotations.remove(*name),
        };
        if annotations.is_empty() {
            AnyObject::FIELD.metadata().annotations().remove(new);
        }
        warnings.push(format!("the annotation {name} is ignored, because a controller owns it"));
    }
    warnings
}

/// The annotations that belong into the memory of this resource's objects.
fn annotations_of(resource: &str) -> &'static [&'static str] {
    let found = REMEMBERED.iter().find(|(name, _)| *name == resource);
    found.map_or(&[], |(_, names)| names)
}

/// Removes the memory from the annotations of `value`, which replaces `object`, and returns it.
fn take_values(object: &Object, value: &mut Value) -> Map<String, Value> {
    let Some(Value::Object(annotations)) = value.pointer_mut("/metadata/annotations") else {
        return Map::new();
    };
    let names = annotations_of(&object.key.resource).iter();
    let values = names.filter_map(|name| annotations.remove_entry(*name)).collect();
    if annotations.is_empty() {
        AnyObject::FIELD.metadata().annotations().remove(value);
    }
    values
}

/// Returns the write that gives the memory of `object` these values. An empty memory is deleted.
fn write_memory(
    cluster: &dyn ObjectReader,
    object: &Object,
    values: Map<String, Value>,
) -> Result<Option<Write>, WriteError> {
    let old = find(cluster, object);
    if values.is_empty() {
        return Ok(old.map(|old| at_revision(&old, Change::Delete)));
    }

    let key = &object.key;
    let memory = json!({
        "apiVersion": "rutter.dev/v1", "kind": "Memory",
        "metadata": {"namespace": &*key.namespace, "name": object.uid.to_string()},
        "of": {"resource": &*key.resource, "name": &*key.name}, "values": values,
    });
    let namespace = cluster.get(Namespace::RESOURCE, "", &key.namespace);
    match old {
        Some(old) => writes::update_if_changed(&old, &memory),
        // A terminating namespace takes no new objects, and its workloads start no more pods.
        None if namespace.is_some_and(|namespace| namespace.facet.deleting.is_some()) => Ok(None),
        None => writes::create(RESOURCE, &memory).map(Some),
    }
}

/// Returns a write on the condition that `object` is unchanged.
fn at_revision(object: &Object, change: Change) -> Write {
    Write { key: object.key.clone(), condition: Condition::Revision(object.revision), change }
}
