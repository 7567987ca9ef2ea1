//! Applies the patch of a mutating webhook, and decodes the result as a client's object would be.
use super::review::shortened;
use crate::limits::NAMED_OPERATIONS_MAX;
use crate::request::metadata;
use crate::request::resource::ResourceRequest;
use api::admission::attributes::Attributes;
use api::admission::request::Operation;
use api::schema::{fields, structure};
use api::{kinds, schema};
use serde_json::Value;

/// Metadata that keeps its value, whatever a patch says.
const KEPT: [&str; 4] = ["namespace", "uid", "resourceVersion", "managedFields"];

/// Each text continues "the webhook ...".
#[derive(Debug, thiserror::Error)]
pub(super) enum PatchError {
    #[error("attempted to modify the object, which is not supported for this operation")]
    Unsupported,
    #[error(
        "returned a patch that cannot be applied: {}",
        operation.as_ref().unwrap_or(&source.message)
    )]
    Inapplicable { operation: Option<String>, source: api::status::Status },
    #[error("changed the {0} of the object, which is not allowed")]
    Changed(&'static str),
    /// With the message of the schema.
    #[error("returned a patch whose result cannot be decoded: {0}")]
    Undecodable(String),
}

/// Returns the patched object of `attributes`.
pub(super) fn apply(
    request: &ResourceRequest,
    attributes: &Attributes,
    patch: &Value,
) -> Result<Value, PatchError> {
    let is_exec = matches!(attributes.subresource.as_str(), "exec" | "attach");
    if attributes.object.is_null() || (attributes.operation == Operation::Connect && !is_exec) {
        return Err(PatchError::Unsupported);
    }
    let patched = api::patch::json::apply(&attributes.object, patch).map_err(|source| {
        PatchError::Inapplicable { operation: failed_operation(&attributes.object, patch), source }
    })?;
    accept(request, attributes, patched)
}

/// Names the first operation that fails. A client's patch gets no reason, as in Kubernetes.
fn failed_operation(object: &Value, patch: &Value) -> Option<String> {
    let operations = patch.as_array().filter(|list| list.len() <= NAMED_OPERATIONS_MAX)?;
    let indices: Vec<usize> = (0..operations.len()).collect();
    let applies =
        |last: &usize| api::patch::json::apply(object, &operations[..=*last].into()).is_ok();
    let operation = operations.get(indices.partition_point(applies))?;
    Some(shortened(&format!("{} of {} fails", operation["op"], operation["path"])).to_string())
}

/// Prunes and defaults `patched`, which is to replace the object of `attributes`, and checks that
/// it is still the same object.
pub(super) fn accept(
    request: &ResourceRequest,
    attributes: &Attributes,
    mut patched: Value,
) -> Result<Value, PatchError> {
    let before = &attributes.object;
    for field in ["apiVersion", "kind"] {
        if patched.get(field) != before.get(field) {
            return Err(PatchError::Changed(field));
        }
    }
    prune(attributes, &mut patched)?;
    if attributes.operation == Operation::Connect {
        return Ok(patched);
    }

    let differs = |field: &str| metadata::text(&patched, field) != metadata::text(before, field);
    if differs("name") && !request.target.name.is_empty() {
        return Err(PatchError::Changed("name"));
    }
    for field in ["namespace", "uid"] {
        let are_set = [before, &patched].iter().all(|one| !metadata::text(one, field).is_empty());
        if are_set && differs(field) {
            return Err(PatchError::Changed(field));
        }
    }
    let kept = metadata::fields_mut(&attributes.kind, &mut patched)
        .map_err(|_| PatchError::Changed("metadata"))?;
    for field in KEPT {
        match before["metadata"].get(field) {
            Some(value) => kept.insert(field.into(), value.clone()),
            None => kept.remove(field),
        };
    }

    if attributes.has_parent_kind() {
        kinds::default(&attributes.kind, &mut patched);
    }
    Ok(patched)
}

fn prune(attributes: &Attributes, object: &mut Value) -> Result<(), PatchError> {
    let body = match attributes.subresource.as_str() {
        _ if attributes.has_parent_kind() => {
            return schema::read_fields(&attributes.kind, object)
                .map(drop)
                .map_err(PatchError::Undecodable);
        }
        "binding" => "api.core.v1.Binding",
        "eviction" => "api.policy.v1.Eviction",
        "scale" => "api.autoscaling.v1.Scale",
        "token" => "api.authentication.v1.TokenRequest",
        _ => return Ok(()),
    };
    structure::message(body).map_or(Ok(()), |message| {
        fields::check(message, object).map(drop).map_err(PatchError::Undecodable)
    })
}
