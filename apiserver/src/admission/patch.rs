//! Applies the patch of a mutating webhook, and decodes the result as a client's object would be.
use crate::extension::admission::review::shortened;
use crate::limits::NAMED_OPERATIONS_MAX;
use crate::resource::{ResourceRequest, metadata};
use api::admission::attributes::Attributes;
use api::admission::request::Operation;
use api::schema::{fields, structure};
use api::{kinds, schema};
use serde_json::Value;

/// Metadata that keeps its value, whatever a patch says.
const KEPT: [&str; 4] = ["namespace", "uid", "resourceVersion", "managedFields"];

/// Why the change of a webhook or a policy is refused. Each message continues a sentence that
/// begins with its name.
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
    /// The result does not fit the schema, whose message this is.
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
    // Once a prefix of the patch fails, each longer one does, so a binary search finds the first.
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
    // The kind comes first, because it chooses the schema by which unknown fields are pruned.
    for field in ["apiVersion", "kind"] {
        if patched.get(field) != before.get(field) {
            return Err(PatchError::Changed(field));
        }
    }
    prune(attributes, &mut patched)?;
    // The options of an exec or an attach have no metadata and no defaults.
    if attributes.operation == Operation::Connect {
        return Ok(patched);
    }

    // The request was authorized for one object, and must not turn to another. The name may change
    // only if the URL has none, as in a POST.
    let differs = |field: &str| metadata::text(&patched, field) != metadata::text(before, field);
    if differs("name") && !request.target.name.is_empty() {
        return Err(PatchError::Changed("name"));
    }
    for field in ["namespace", "uid"] {
        let are_set =
            [before, &patched].iter().all(|object| !metadata::text(object, field).is_empty());
        if are_set && differs(field) {
            return Err(PatchError::Changed(field));
        }
    }

    // Other changes to the metadata in `KEPT`, such as the removal of the uid, are undone silently.
    let kept = metadata::fields_mut(&attributes.kind, &mut patched)
        .map_err(|_| PatchError::Changed("metadata"))?;
    for field in KEPT {
        match before["metadata"].get(field) {
            Some(value) => kept.insert(field.into(), value.clone()),
            None => kept.remove(field),
        };
    }

    // What the patch has added, such as a container, gets its defaults before the next webhook.
    if attributes.has_parent_kind() {
        kinds::default(&attributes.kind, &mut patched);
    }
    Ok(patched)
}

/// Removes unknown fields and checks the types of the others. The body of some subresources has a
/// kind of its own, such as an Eviction, and so another schema.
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
