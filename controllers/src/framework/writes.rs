//! Builds the writes of controllers. Each is conditional on the revision that was read. Deletions
//! respect grace periods and finalizers, as in the API server.
//!
//! If an object changes between a decision and its command, the condition fails, the whole command
//! is refused, and the key is decided again. So a controller never overwrites a change that it has
//! not seen.
use crate::framework::objects::ObjectError;
use crate::limits::{
    BURST_PODS, COMMAND_BYTES, COMMAND_BYTES_MAX, COMMAND_WRITES_MAX, POD_EVENTS_MAX, SWEEP_WRITES,
};
use api::kinds::deletion::mark_deleted;
use api::kinds::strategy::GraceSeconds;
use api::typed::core_v1::Event;
use api::typed::{AnyObject, FromJson, List};
use api::writes::WriteError;
use model::command::{Change, Condition, Write};
use model::decision::{Decision, ProposedCommand};
use model::injected_bugs::{Bug, injected};
use model::object::edit::{self, Edit};
use model::object::{Body, Object};
use model::record::write_size;
use model::revision::Millis;
use serde_json::Value;
use store::view::View;

/// Creates an object under the namespace and name in `value`, which must be in its final form.
///
/// # Examples
///
/// ```
/// use controllers::framework::writes::create;
/// use model::command::Condition;
/// use serde_json::json;
///
/// let metadata = json!({"namespace": "default", "name": "settings"});
/// let mut value = json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": metadata});
/// let write = create("configmaps", &value).expect("the ConfigMap is valid");
/// assert_eq!(write.condition, Condition::Absent);
///
/// // A controller's object is validated like a client's.
/// value["metadata"]["name"] = json!("Not a name");
/// assert!(create("configmaps", &value).is_err());
/// ```
///
/// # Errors
/// If the object is invalid or too large.
pub fn create(resource: &str, value: &Value) -> Result<Write, ObjectError> {
    let new = AnyObject::new(value);
    if injected(Bug::ControllerSkipsValidation)
        && let Ok(write) = super::previews::suppose_created(resource, value)
    {
        return Ok(write);
    }
    api::writes::create(resource, value).map_err(|error| {
        model::mark!("controller-built-invalid-object");
        ObjectError::of_create(new, error)
    })
}

/// Replaces `object` with `value`. Returns `None` if nothing changes.
///
/// # Errors
/// If the change makes the object invalid or too large.
pub fn replace(object: &Object, value: &Value) -> Result<Option<Write>, ObjectError> {
    api::writes::update_if_changed(object, value)
        .map_err(|error| ObjectError::of_update(object, AnyObject::new(value), error))
}

/// Like [`replace`], for a `value` that derives from `api::controller_memory::load`.
///
/// # Errors
/// If the change makes the object invalid or too large.
pub fn replace_with_memory(
    view: &View,
    object: &Object,
    value: Value,
) -> Result<Vec<Write>, ObjectError> {
    api::controller_memory::store(view, object, value)
        .map_err(|error| ObjectError::of_update(object, AnyObject::new(&object.value()), error))
}

/// Creates an object or replaces `old`, like `create` and `replace`. The object is `value` with one
/// more top-level field, which is already canonical JSON and has no part in the facet. That field
/// lists endpoints, and `PodEndpoint` has validated each of them.
pub(crate) fn put_with_field(
    resource: &str,
    old: Option<&Object>,
    value: &Value,
    (name, json): (&str, &[u8]),
) -> Result<Option<Write>, ObjectError> {
    let new = AnyObject::new(value);
    let failed = |error: WriteError| match old {
        Some(old) => ObjectError::of_update(old, new, error),
        None => ObjectError::of_create(new, error),
    };
    let body = Body::new(value, api::kinds::facet(resource, value));
    let mut body = body.map_err(|error| failed(error.into()))?;
    let append = |_: &[u8], out: &mut Vec<u8>| out.extend_from_slice(json);
    let text = edit::apply(&body.text, &[(name, Edit::With(&append))]);
    body.text = text.expect("a body is canonical JSON").into();
    if old.is_some_and(|old| old.has_text(&body.text)) {
        return Ok(None);
    }
    api::writes::put_built(resource, old, value, body).map(Some).map_err(failed)
}

/// Takes as many writes as one command of a sweep may hold.
pub(crate) fn batch(writes: &mut dyn Iterator<Item = Write>) -> Vec<Write> {
    let mut taken = Vec::new();
    let mut bytes = 0;
    while taken.len() < SWEEP_WRITES && bytes < COMMAND_BYTES {
        let Some(write) = writes.next() else { break };
        bytes += write_size(&write);
        taken.push(write);
    }
    taken
}

/// The writes of one command, for a controller that can leave the rest to its next decision.
#[derive(Default)]
pub(crate) struct Writes {
    pub(crate) list: Vec<Write>,
    bytes: usize,
}

impl Writes {
    pub(crate) fn put(&mut self, write: Option<Write>) {
        self.bytes += write.as_ref().map_or(0, write_size);
        self.list.extend(write);
    }

    /// Whether the command has reached its size limit.
    pub(crate) fn is_full(&self) -> bool {
        self.bytes >= COMMAND_BYTES || self.list.len() >= 2 * BURST_PODS
    }
}

/// Shortens each command that is too large for the log, which would refuse it in every retry. Most
/// of its Events are dropped. If that is not enough, its last writes are left to the next decision.
pub(super) fn limit_commands(mut decision: Decision, now: Millis) -> Decision {
    for ProposedCommand { writes, .. } in &mut decision.commands {
        if fitting(writes) == writes.len() {
            continue;
        }
        // The Events move to the end, so that they are cut first.
        let mut events: Vec<Write> = writes.extract_if(.., |write| records_event(write)).collect();
        if fitting(writes) < writes.len() {
            decision.wake_at = Some(now);
        }
        events.truncate(POD_EVENTS_MAX);
        writes.extend(events);
        writes.truncate(fitting(writes));
    }
    decision
}

/// Returns how many of the first writes fit into one command.
fn fitting(writes: &[Write]) -> usize {
    let mut bytes = 0;
    let within = writes.iter().take(COMMAND_WRITES_MAX).take_while(|write| {
        bytes += write_size(write);
        bytes <= COMMAND_BYTES_MAX
    });
    within.count()
}

/// Whether the write records an Event, and so may be dropped. The deletion of an Event may not.
fn records_event(write: &Write) -> bool {
    &*write.key.resource == Event::RESOURCE && write.change != Change::Delete
}

/// Removes `object` immediately, ignoring finalizers.
#[must_use]
pub fn remove(object: &Object) -> Write {
    Write {
        key: object.key.clone(),
        condition: Condition::Revision(object.revision),
        change: Change::Delete,
    }
}

/// Deletes `object` as a client's DELETE would. `finalizer` is a finalizer to add first
/// (`foregroundDeletion`), or empty. Returns `None` if the deletion has already begun.
pub(crate) fn begin_deletion(
    object: &Object,
    finalizer: &str,
    now: Millis,
) -> Result<Option<Write>, ObjectError> {
    let strategy = &api::kinds::strategy_of(&object.key.resource).delete;
    let waits = strategy.grace_seconds.is_some() || strategy.finalizer.is_some();
    // An object whose deletion nothing can delay need not be decoded.
    let is_immediate = !waits && !object.facet.finalizers && finalizer.is_empty();
    if is_immediate {
        return Ok(object.facet.deleting.is_none().then(|| remove(object)));
    }
    begin(object, object.value(), finalizer, now)
}

/// Like `begin_deletion`, and removes `finalizer` in the same write.
pub(crate) fn begin_deletion_without(
    object: &Object,
    finalizer: &str,
    now: Millis,
) -> Result<Option<Write>, ObjectError> {
    begin(object, without_finalizer(object.value(), finalizer), "", now)
}

/// Like `begin_deletion`, and replaces the object with `value` in the same write.
pub(crate) fn begin_deletion_as(
    object: &Object,
    value: Value,
    now: Millis,
) -> Result<Option<Write>, ObjectError> {
    begin(object, value, "", now)
}

fn grace_seconds(object: &Object) -> Option<GraceSeconds> {
    api::kinds::strategy_of(&object.key.resource).delete.grace_seconds
}

/// Replaces `object` with `value`, marked as being deleted, or removes it if neither a finalizer
/// nor a grace period keeps it.
fn begin(
    object: &Object,
    mut value: Value,
    finalizer: &str,
    now: Millis,
) -> Result<Option<Write>, ObjectError> {
    if object.facet.deleting.is_some() {
        return Ok(None);
    }
    if !finalizer.is_empty() {
        // An object can have only one propagation policy.
        value = without_finalizer(without_finalizer(value, "orphan"), finalizer);
        AnyObject::FIELD.metadata().finalizers().push(&mut value, finalizer);
    }
    if mark_deleted(object, &mut value, now) {
        replace(object, &value)
    } else {
        Ok(Some(remove(object)))
    }
}

/// Removes `finalizer`, or removes an object that is being deleted if this was its last finalizer.
/// A pod with a grace period remains until its node removes it.
pub(crate) fn drop_finalizer(object: &Object, finalizer: &str) -> Option<Write> {
    let value = without_finalizer(object.value(), finalizer);
    let metadata = AnyObject::new(&value).metadata();
    let graceful = metadata.deletion_grace_period_seconds().unwrap_or(0) > 0;
    let waits_for_node = graceful && grace_seconds(object).is_some();
    let is_released = metadata.finalizers().is_empty() && object.facet.deleting.is_some();
    if is_released && !waits_for_node {
        return Some(remove(object));
    }
    // With a finalizer less, the object is neither larger nor less valid than the stored one.
    replace(object, &value).ok().flatten()
}

/// Returns `value` without `finalizer`.
pub(crate) fn without_finalizer(mut value: Value, finalizer: &str) -> Value {
    let finalizers = AnyObject::new(&value).metadata().finalizers().iter();
    let others = finalizers.filter(|name| *name != finalizer).map(Value::from).collect();
    AnyObject::FIELD.metadata().finalizers().set_items(&mut value, others);
    value
}

/// Whether a stored object has that finalizer.
pub(crate) fn has_finalizer(object: &Object, finalizer: &str) -> bool {
    let decoded = || AnyObject::FIELD.metadata().finalizers().decode(object);
    object.facet.finalizers && List::<&str>::from_json(&decoded()).contains(finalizer)
}
