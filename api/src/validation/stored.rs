//! Validates the objects that Rutter itself writes, with the rules that clients must follow.
//!
//! These writes differ from a client's in two ways:
//!
//! - One write can change spec and status together, and may change a field that is immutable for
//!   clients, as a binding does. So the rules of immutability do not apply to the spec.
//! - An endpoint may be a loopback address, because a whole cluster may run on 127.0.0.1.
//!
//! A new object may be made from a template that nobody has decoded, so its types are checked too.
//! An update only sets typed values in a decoded object. It is checked in the parts that it
//! changes, which keeps the frequent status writes cheap. It is refused only for an error that the
//! old object does not have, so an invalid object from an earlier version can still get a status,
//! lose its finalizers and be deleted.
//!
//! Only built-in kinds are checked. Of a custom object, Rutter itself changes only finalizers,
//! owners and the scale, and the autoscaler validates the scale against the object's schema.
use super::errors::FieldErrors;
use super::{metadata, remove_known_causes};
use crate::kind::Kind;
use crate::status::{Cause, CauseReason, Status};
use crate::unstructured::text;
use crate::{kinds, schema};
use model::object::{Body, Object, raw};
use serde_json::{Value, json};

/// The subresources through which a client writes a status. A signing request has two.
const STATUS_SUBRESOURCES: [&str; 2] = ["status", "approval"];

/// The parts of an object that an update has changed.
#[derive(Clone, Copy, Default)]
struct ChangedParts<'a> {
    metadata: bool,
    /// Any field but `metadata` and `status`.
    content: bool,
    /// The JSON of the old status, if the status or the annotations have changed.
    old_status: Option<&'a [u8]>,
}

/// Validates a new object of the storage resource `resource`.
///
/// # Errors
/// 422 with all field errors.
pub fn check_new(resource: &str, object: &Value) -> Result<(), Status> {
    let Some(kind) = builtin_kind(resource, object) else { return Ok(()) };
    let mut errors = FieldErrors::default();
    let mut decoded = object.clone();
    match schema::read_fields(kind, &mut decoded) {
        Ok(unknown) => {
            for path in unknown {
                errors.forbidden(path, "unknown field");
            }
        }
        Err(error) => {
            errors.add(CauseReason::FieldValueTypeInvalid, "Invalid value", "<object>", &error)
        }
    }
    errors.into_result(kind, text(&object["metadata"], "name"))?;

    kinds::default(kind, &mut decoded);
    check_complete(kind, &decoded)
}

/// Validates an object that its author has built from typed values, with all defaults. This is
/// several times cheaper than [`check_new`], and serves the frequent Events and endpoints. `old` is
/// the object that it replaces.
///
/// # Errors
/// 422 with the field errors that `old` does not have.
pub fn check_built(resource: &str, old: Option<&Object>, object: &Value) -> Result<(), Status> {
    let Some(kind) = builtin_kind(resource, object) else { return Ok(()) };
    let changed = ChangedParts { metadata: true, content: true, old_status: None };
    match old {
        Some(old) => check_parts(kind, old, object, changed),
        None => check_complete(kind, object),
    }
}

/// Validates the change from `old` to `new`, whose encoded form is `body`.
///
/// # Errors
/// 422 with the field errors that `old` does not have.
pub fn check_update(old: &Object, new: &Value, body: &Body) -> Result<(), Status> {
    let Some(kind) = builtin_kind(&old.key.resource, new) else { return Ok(()) };
    check_parts(kind, old, new, changed_parts(&old.body().text, &body.text))
}

/// Finds the kind in the version of `object`.
fn builtin_kind(resource: &str, object: &Value) -> Option<&'static Kind> {
    let api_version = text(object, "apiVersion");
    let (group, version) = api_version.split_once('/').unwrap_or(("", api_version));
    let versions = || kinds::builtin().iter().filter(|kind| &*kind.resource == resource);
    let exact = versions().find(|kind| &*kind.group == group && &*kind.version == version);
    exact.or_else(|| versions().next())
}

/// Applies the rules for a new object to one that is decoded and has its defaults.
fn check_complete(kind: &Kind, object: &Value) -> Result<(), Status> {
    let strategy = kinds::strategy(kind);
    let mut errors = FieldErrors::allowing_loopback();
    metadata::validate_create(kind, strategy, object, &mut errors);
    (strategy.validate)(kind, object, &mut errors);
    (strategy.validate_create)(kind, object, &mut errors);
    errors.into_result(kind, text(&object["metadata"], "name"))
}

fn check_parts(
    kind: &Kind,
    old: &Object,
    new: &Value,
    changed: ChangedParts<'_>,
) -> Result<(), Status> {
    let mut causes = errors_in_parts(kind, old, new, changed);
    remove_known_causes(&mut causes, || errors_in_parts(kind, old, &old.value(), changed));
    FieldErrors { causes, ..FieldErrors::default() }.into_result(kind, &old.key.name)
}

/// Returns the errors in the `changed` parts of `object`, which is a version of `old`.
fn errors_in_parts(
    kind: &Kind,
    old: &Object,
    object: &Value,
    changed: ChangedParts<'_>,
) -> Vec<Cause> {
    let mut errors = FieldErrors::default();
    // A sum of a tenant's numbers can outgrow its field. No client in Go could then read a list
    // that has this object.
    if has_large_number(object)
        && let Err(error) = schema::read_fields(kind, &mut object.clone())
    {
        errors.add(CauseReason::FieldValueTypeInvalid, "Invalid value", "<object>", &error);
    }
    if changed.metadata {
        // Against empty metadata, every field counts as changed.
        let strategy = kinds::strategy(kind);
        metadata::validate_changes(strategy, &Value::Null, &object["metadata"], &mut errors);
    }
    if changed.content {
        errors.causes.extend(content_errors(kind, object));
    }
    if let Some(old_status) = changed.old_status {
        // The rules of a status read no other part of the old object.
        let mut before = json!({});
        before["status"] = model::json::value(old_status).expect("a stored object is valid JSON");
        before["metadata"]["annotations"] = match changed.metadata {
            true => old.value_at(&["metadata", "annotations"]),
            false => object["metadata"]["annotations"].clone(),
        };
        errors.causes.extend(status_errors(kind, &before, object));
    }
    errors.causes
}

/// Whether some number in `value` would not fit into a field of the type int32.
fn has_large_number(value: &Value) -> bool {
    match value {
        Value::Number(number) => number.as_i64().is_none_or(|wide| i32::try_from(wide).is_err()),
        Value::Array(items) => items.iter().any(has_large_number),
        Value::Object(fields) => fields.values().any(has_large_number),
        _ => false,
    }
}

/// Validates everything but metadata and status.
fn content_errors(kind: &Kind, object: &Value) -> Vec<Cause> {
    let validate = kinds::strategy(kind).validate;
    let mut errors = FieldErrors::allowing_loopback();
    validate(kind, object, &mut errors);
    if errors.causes.is_empty() {
        return errors.causes;
    }

    // The rules expect a normalized object with defaults. Nearly every stored object is one, so it
    // is copied and completed only now.
    let mut errors = FieldErrors::allowing_loopback();
    let mut completed = object.clone();
    #[expect(
        clippy::let_underscore_must_use,
        reason = "only an old object has a wrong type, which the rules read as a missing value"
    )]
    let _ = schema::read_fields(kind, &mut completed);
    kinds::default(kind, &mut completed);
    validate(kind, &completed, &mut errors);
    errors.causes
}

/// A status is valid if a client could write it through one of the kind's subresources.
fn status_errors(kind: &Kind, old: &Value, new: &Value) -> Vec<Cause> {
    let mut fewest: Option<Vec<Cause>> = None;
    for subresource in kinds::strategy(kind).subresources {
        if !STATUS_SUBRESOURCES.contains(&subresource.name) {
            continue;
        }
        let mut errors = FieldErrors::default();
        (subresource.validate_update)(kind, old, new, &mut errors);
        if fewest.as_ref().is_none_or(|fewest| errors.causes.len() < fewest.len()) {
            fewest = Some(errors.causes);
        }
    }
    fewest.unwrap_or_default()
}

/// Compares two objects without decoding them. In canonical JSON, equal values have equal bytes.
fn changed_parts<'a>(old: &'a [u8], new: &'a [u8]) -> ChangedParts<'a> {
    let old = Parts::of(old);
    let new = Parts::of(new);
    let metadata = old.metadata != new.metadata;
    // The rules of a status also say which annotations must not change, such as a pod's AppArmor
    // profile.
    let needs_status_rules =
        old.status != new.status || (metadata && old.annotations() != new.annotations());
    ChangedParts {
        metadata,
        content: old.content != new.content,
        old_status: needs_status_rules.then_some(old.status),
    }
}

/// The JSON of an object's top-level fields.
struct Parts<'a> {
    metadata: &'a [u8],
    status: &'a [u8],
    /// The names and values of the other fields.
    content: Vec<(&'a [u8], &'a [u8])>,
}

impl<'a> Parts<'a> {
    fn of(object: &'a [u8]) -> Self {
        let mut parts = Self { metadata: b"null", status: b"null", content: Vec::new() };
        for (name, json) in raw::fields(object) {
            match name {
                b"metadata" => parts.metadata = json,
                b"status" => parts.status = json,
                _ => parts.content.push((name, json)),
            }
        }
        parts
    }

    fn annotations(&self) -> Option<&'a [u8]> {
        raw::fields(self.metadata).find(|(name, _)| *name == b"annotations").map(|(_, json)| json)
    }
}

#[cfg(test)]
mod tests;
