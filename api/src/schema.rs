//! The fields that objects of a kind may have: messages for built-in kinds, structural schemas for
//! custom kinds.
pub mod fields;
pub mod structural;
pub mod structure;
pub(crate) mod zero_values;

use crate::kind::{Kind, Schema};
use crate::status::Status;
use serde_json::Value;

/// Removes unknown fields and returns a message for each (`unknown field "spec.foo"`). Normalizes
/// the rest, so that equal objects have equal bytes: canonical quantities and times, no nulls, no
/// zeros that mean unset.
///
/// # Errors
/// 400 for a value of the wrong type.
pub fn check_fields(kind: &Kind, value: &mut Value) -> Result<Vec<String>, Status> {
    let unknown = unknown_fields(kind, value)?;
    Ok(unknown.into_iter().map(|path| format!("unknown field \"{path}\"")).collect())
}

/// Like [`check_fields`], but returns only the paths.
///
/// # Errors
/// 400 for a value of the wrong type.
pub fn unknown_fields(kind: &Kind, value: &mut Value) -> Result<Vec<String>, Status> {
    read_fields(kind, value).map_err(|error| {
        let message = format!(
            "{} in version {:?} cannot be handled as a {}: {error}",
            kind.kind, kind.version, kind.kind
        );
        Status::bad_request(message)
    })
}

/// Like [`read_fields`], for a patched version of the stored object `old`.
///
/// The spec and the lists in the metadata are left as they are if the patch has not changed them.
/// An earlier version may have stored wrong types or unknown fields there, and such an object must
/// still be able to get a status and to lose its finalizers.
///
/// # Errors
/// As [`read_fields`].
pub fn read_patched_fields(
    kind: &Kind,
    old: &Value,
    value: &mut Value,
) -> Result<Vec<String>, String> {
    const PARTS: [&str; 4] =
        ["/spec", "/metadata/labels", "/metadata/annotations", "/metadata/finalizers"];
    // The schema of a custom kind can change, so its objects are pruned in every write.
    if kind.custom() {
        return read_fields(kind, value);
    }

    let mut unchanged = Vec::new();
    for pointer in PARTS {
        let Some(part) = value.pointer_mut(pointer) else { continue };
        if !is_empty(part) && old.pointer(pointer) == Some(part) {
            unchanged.push((pointer, part.take()));
        }
    }
    let unknown = read_fields(kind, value)?;
    for (pointer, part) in unchanged {
        let path: Vec<&str> = pointer.split('/').skip(1).collect();
        crate::unstructured::set(value, &path, part);
    }
    Ok(unknown)
}

/// Whether normalization would remove the value.
fn is_empty(value: &Value) -> bool {
    match value {
        Value::Null => true,
        Value::Array(items) => items.is_empty(),
        Value::Object(fields) => fields.is_empty(),
        _ => false,
    }
}

/// Like [`unknown_fields`], but returns a plain error message.
///
/// # Errors
/// The message of Go's decoder for a value of the wrong type.
pub fn read_fields(kind: &Kind, value: &mut Value) -> Result<Vec<String>, String> {
    Ok(match &kind.schema {
        Schema::Message(name) => match structure::message(name) {
            Some(message) => fields::check(message, value)?,
            None => Vec::new(),
        },
        Schema::Custom(schema) => {
            let mut unknown = schema.prune(value);
            if let (Some(message), Some(meta)) =
                (structure::message(structure::OBJECT_META), value.get_mut("metadata"))
                && !meta.is_null()
            {
                let removed = fields::check(message, meta)?;
                unknown.extend(removed.into_iter().map(|path| format!("metadata.{path}")));
            }
            unknown
        }
    })
}

/// Like [`read_fields`], but also returns all values of a wrong type (see [`fields::check_all`]).
/// Those of a custom kind are left to its validation, apart from the metadata.
pub fn read_all_fields(kind: &Kind, value: &mut Value) -> (Vec<String>, Vec<fields::Mismatch>) {
    let name = kind.message().unwrap_or(structure::OBJECT_META);
    let Some(message) = structure::message(name) else { return Default::default() };
    let Schema::Custom(schema) = &kind.schema else { return fields::check_all(message, value) };

    let mut unknown = schema.prune(value);
    let Some(metadata) = value.get_mut("metadata").filter(|metadata| !metadata.is_null()) else {
        return (unknown, Vec::new());
    };
    let (removed, mut mismatches) = fields::check_all(message, metadata);
    unknown.extend(removed.into_iter().map(|path| format!("metadata.{path}")));
    for mismatch in &mut mismatches {
        mismatch.path = format!("metadata.{}", mismatch.path).trim_end_matches('.').to_owned();
    }
    (unknown, mismatches)
}
