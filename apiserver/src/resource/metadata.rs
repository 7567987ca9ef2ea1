//! Object metadata on writes: checks it against the URL and the stored object, clears fields that
//! clients may not set, and fills those that the server owns.
use crate::resource::ResourceRequest;
use api::kind::Kind;
use api::kinds;
use api::status::{Cause, CauseReason, Status};
use api::validation::invalid::invalid;
use model::injected_bugs::{Bug, injected};
use model::object::{Identity, Object, Uid};
use model::revision::Millis;
use serde_json::{Map, Value, json};

/// The object's metadata, created if it is missing or null.
///
/// # Errors
/// 400 if the object or its metadata has the wrong type.
pub fn fields_mut<'a>(
    kind: &Kind,
    value: &'a mut Value,
) -> Result<&'a mut Map<String, Value>, Status> {
    let wrong = || wrong_type(kind);
    let object = value.as_object_mut().ok_or_else(wrong)?;
    let meta = object.entry("metadata").or_insert(Value::Null);
    if meta.is_null() {
        *meta = json!({});
    }
    meta.as_object_mut().ok_or_else(wrong)
}

/// Returns Kubernetes' 400 for a body that does not have the form of its kind.
fn wrong_type(kind: &Kind) -> Status {
    Status::bad_request(format!(
        "{} in version {:?} cannot be handled as a {}",
        kind.kind, kind.version, kind.kind
    ))
}

/// A string field of the metadata; empty if it is absent.
#[must_use]
pub fn text<'a>(object: &'a Value, field: &str) -> &'a str {
    api::unstructured::text(&object["metadata"], field)
}

/// Checks `apiVersion` and `kind` against the URL, and fills them in if they are missing.
///
/// # Errors
/// 400 if they differ.
pub fn check_type_meta(kind: &Kind, value: &mut Value) -> Result<(), Status> {
    let api_version = kind.api_version();
    let object = value.as_object_mut().ok_or_else(|| {
        let message = format!(
            "the object provided is unrecognized (must be of type {}): not a JSON object",
            kind.kind
        );
        Status::bad_request(message)
    })?;

    // Null and an empty text count as missing.
    for (field, want) in [("apiVersion", api_version.as_str()), ("kind", &*kind.kind)] {
        match object.get(field) {
            None | Some(Value::Null) => {
                object.insert(field.into(), want.into());
            }
            Some(Value::String(have)) if have.is_empty() => {
                object.insert(field.into(), want.into());
            }
            Some(Value::String(have)) if have == want => {}
            Some(Value::String(have)) if field == "kind" => {
                let version = kind.version.as_ref();
                let message = format!(
                    "{have} in version {version:?} cannot be handled as a {want}: it is of another \
                     kind than the URL"
                );
                return Err(Status::bad_request(message));
            }
            Some(have) => {
                let message = format!(
                    "the API version in the data ({}) does not match the expected API version \
                     ({want})",
                    have.as_str().unwrap_or("of the wrong type")
                );
                return Err(Status::bad_request(message));
            }
        }
    }
    Ok(())
}

/// Sets the namespace from the URL.
///
/// # Errors
/// 400 if the body names another namespace.
pub fn set_namespace(request: &ResourceRequest, value: &mut Value) -> Result<(), Status> {
    let namespace = request.target.namespace.as_str();
    let meta = fields_mut(&request.kind, value)?;
    match meta.get("namespace").and_then(Value::as_str).unwrap_or_default() {
        "" => {}
        have if have == namespace => {}
        _ if namespace.is_empty() => {
            // A cluster-scoped object has no namespace, whatever its body says.
            meta.remove("namespace");
        }
        _ => {
            let message = "the namespace of the provided object does not match the namespace sent \
                on the request";
            return Err(Status::bad_request(message));
        }
    }
    if !namespace.is_empty() {
        meta.insert("namespace".into(), namespace.into());
    }
    Ok(())
}

/// Compares the name in the body with that in the URL.
///
/// # Errors
/// 400 if the object's name is not that of the URL.
pub fn check_name(request: &ResourceRequest, value: &Value) -> Result<(), Status> {
    let name = text(value, "name");
    let in_url = &request.target.name;
    if name == in_url {
        return Ok(());
    }
    Err(Status::bad_request(format!(
        "the name of the object ({name}) does not match the name on the URL ({in_url})"
    )))
}

/// Checks that the body names its object.
///
/// # Errors
/// 400 if the body of a PUT has no name.
pub fn require_name(request: &ResourceRequest, value: &Value) -> Result<(), Status> {
    if !text(value, "name").is_empty() {
        return Ok(());
    }
    let in_url = &request.target.name;
    let message = format!(
        "the name of the object ({in_url} based on URL) was undeterminable: name must be provided"
    );
    Err(Status::bad_request(message))
}

#[must_use]
pub fn has_resource_version(value: &Value) -> bool {
    !matches!(text(value, "resourceVersion"), "" | "0")
}

/// Whether the server must choose the name of a new object.
#[must_use]
pub fn needs_generated_name(value: &Value) -> bool {
    text(value, "name").is_empty() && !text(value, "generateName").is_empty()
}

/// Sets the name to `generateName` with a random suffix.
pub fn generate_name(value: &mut Value) {
    value["metadata"]["name"] =
        api::validation::names::generate(text(value, "generateName"), rt::random()).into();
}

/// Chooses the uid and creation time of a new object.
pub(crate) fn new_identity(request: &ResourceRequest, log_time: Millis) -> Identity {
    let now = request.state.member().now().max(log_time);
    Identity::new(Uid::derive(&rt::unique().to_le_bytes()), now)
}

/// Clears the fields that a client may not set on a new object, and sets the first generation.
///
/// # Errors
/// 400 for metadata of the wrong type.
pub fn reset_for_create(kind: &Kind, value: &mut Value) -> Result<(), Status> {
    let meta = fields_mut(kind, value)?;
    for field in [
        "uid",
        "creationTimestamp",
        "deletionTimestamp",
        "deletionGracePeriodSeconds",
        "selfLink",
        "resourceVersion",
    ] {
        meta.remove(field);
    }
    meta.retain(|_, field| !field.is_null());
    if kinds::strategy(kind).generation {
        meta.insert("generation".into(), 1.into());
    } else {
        meta.remove("generation");
    }
    if kind.subresource("status").is_some()
        && !kinds::strategy(kind).status_on_create
        && let Some(object) = value.as_object_mut()
    {
        object.remove("status");
    }
    Ok(())
}

/// Metadata fields that an update cannot change.
const SERVER_OWNED: [&str; 6] = [
    "resourceVersion",
    "uid",
    "creationTimestamp",
    "deletionTimestamp",
    "deletionGracePeriodSeconds",
    "generation",
];

/// Copies the server-owned fields, and the status if it is a subresource, from the stored object.
///
/// # Errors
/// 400 for metadata of the wrong type.
pub fn keep_server_fields(kind: &Kind, old: &Value, new: &mut Value) -> Result<(), Status> {
    let old_meta = old.get("metadata");
    let meta = fields_mut(kind, new)?;
    for field in SERVER_OWNED {
        match old_meta.and_then(|meta| meta.get(field)) {
            Some(kept) => meta.insert(field.into(), kept.clone()),
            None => meta.remove(field),
        };
    }
    meta.remove("selfLink");
    meta.retain(|_, field| !field.is_null());
    if kind.subresource("status").is_some()
        && let Some(object) = new.as_object_mut()
    {
        match old.get("status") {
            Some(status) => object.insert("status".into(), status.clone()),
            None => object.remove("status"),
        };
    }
    Ok(())
}

/// Increments the generation if anything other than metadata and status changed.
pub fn update_generation(kind: &Kind, old: &Value, new: &mut Value) {
    if !kinds::strategy(kind).generation || !desired_differs(kind, old, new) {
        return;
    }
    increment_generation(old, new);
}

/// Sets the generation to that of `old` plus one.
pub fn increment_generation(old: &Value, new: &mut Value) {
    let generation = old
        .get("metadata")
        .and_then(|meta| meta.get("generation"))
        .and_then(Value::as_i64)
        .unwrap_or(0);
    new["metadata"]["generation"] = (generation + 1).into();
}

/// Whether an update changes the desired state. The status is a part of that only for a custom kind
/// without the subresource `status`.
fn desired_differs(kind: &Kind, old: &Value, new: &Value) -> bool {
    let (Some(old), Some(new)) = (old.as_object(), new.as_object()) else { return true };
    let split = kind.subresource("status").is_some() || !kind.custom();
    let counted = |field: &str| match field {
        "metadata" | "apiVersion" | "kind" => false,
        "status" => !split,
        _ => true,
    };
    old.keys()
        .chain(new.keys())
        .filter(|field| counted(field))
        .any(|field| old.get(field) != new.get(field))
}

/// Whether the object is being deleted and waits for neither a finalizer nor a grace period.
#[must_use]
pub fn can_be_removed(kind: &Kind, value: &Value) -> bool {
    let Some(meta) = value.get("metadata") else { return false };
    let empty = |list: Option<&Value>| list.and_then(Value::as_array).is_none_or(Vec::is_empty);
    meta.get("deletionTimestamp").is_some_and(Value::is_string)
        && empty(meta.get("finalizers"))
        && !(kinds::strategy(kind).delete.is_blocked)(value)
        && (meta.get("deletionGracePeriodSeconds").and_then(Value::as_i64).unwrap_or(0) == 0
            || injected(Bug::UpdateEndsGracePeriod))
}

/// Compares the finalizers of an update with the old ones.
///
/// # Errors
/// 422 if an update adds a finalizer to an object that is being deleted.
pub fn check_no_new_finalizers(kind: &Kind, old: &Value, new: &Value) -> Result<(), Status> {
    if text(old, "deletionTimestamp").is_empty() {
        return Ok(());
    }
    let known = finalizers(old);
    let added: Vec<String> =
        finalizers(new).into_iter().filter(|finalizer| !known.contains(finalizer)).collect();
    if added.is_empty() {
        return Ok(());
    }
    let message = format!(
        "Forbidden: no new finalizers can be added if the object is being deleted, found new \
         finalizers []string{{{}}}",
        added.iter().map(|finalizer| format!("{finalizer:?}")).collect::<Vec<_>>().join(", ")
    );
    let cause = Cause {
        reason: CauseReason::FieldValueForbidden,
        message,
        field: "metadata.finalizers".into(),
    };
    Err(invalid(kind, text(new, "name"), vec![cause]))
}

/// Returns the names in `metadata.finalizers`.
fn finalizers(value: &Value) -> Vec<String> {
    let list =
        value.get("metadata").and_then(|meta| meta.get("finalizers")).and_then(Value::as_array);
    list.into_iter().flatten().filter_map(Value::as_str).map(str::to_owned).collect()
}

/// The object's key in Kubernetes' etcd, which one error message contains.
fn etcd_key(request: &ResourceRequest) -> String {
    let group =
        if request.kind.custom() { format!("{}/", request.kind.group) } else { String::new() };
    let namespace = match request.target.namespace.as_str() {
        "" => String::new(),
        namespace => format!("{namespace}/"),
    };
    format!("/registry/{group}{}/{namespace}{}", request.kind.plural, request.target.name)
}

/// Treats the `uid` and `resourceVersion` of a body as preconditions on the stored object.
///
/// # Errors
/// 409 if one differs, 500 if the `resourceVersion` is not a number.
pub fn check_preconditions(
    request: &ResourceRequest,
    current: &Object,
    body: &Value,
) -> Result<(), Status> {
    let uid = text(body, "uid");
    if !uid.is_empty() && uid != current.uid.to_string() {
        let reason = format!(
            "StorageError: invalid object, Code: 4, Key: {}, ResourceVersion: 0, \
             AdditionalErrorMsg: Precondition failed: UID \
             in precondition: {uid}, UID in object meta: {}",
            etcd_key(request),
            current.uid
        );
        return Err(request.conflict(&reason));
    }
    check_update(request, current, body)
}

/// As `check_preconditions`, for a patch: a different `uid` is an attempt to change an immutable
/// field.
///
/// # Errors
/// 422 if the `uid` would change; 409 and 500 as `check_preconditions`.
pub fn check_uid_unchanged(
    request: &ResourceRequest,
    current: &Object,
    patched: &Value,
) -> Result<(), Status> {
    let uid = text(patched, "uid");
    if !uid.is_empty() && uid != current.uid.to_string() {
        return Err(invalid_field(request, "uid", uid, IMMUTABLE));
    }
    check_update(request, current, patched)
}

/// Checks the body's `resourceVersion`, and that the update does not begin a deletion.
fn check_update(request: &ResourceRequest, current: &Object, body: &Value) -> Result<(), Status> {
    let version = text(body, "resourceVersion");
    if has_resource_version(body) && crate::request::options::revision(version)? != current.revision
    {
        return Err(request.conflict(crate::resource::MODIFIED));
    }
    let deletion = text(body, "deletionTimestamp");
    let begins_deletion = !deletion.is_empty() && current.facet.deleting.is_none();
    if begins_deletion && request.target.subresource.is_empty() && request.draft.is_none() {
        return Err(invalid_field(request, "deletionTimestamp", deletion, IMMUTABLE));
    }
    Ok(())
}

/// Refuses a PUT without a `resourceVersion`, for the kinds that need one.
///
/// # Errors
/// 422.
pub fn require_resource_version(request: &ResourceRequest, body: &Value) -> Result<(), Status> {
    if has_resource_version(body)
        || kinds::strategy(&request.kind).unconditional_update
        || request.draft.is_some()
    {
        return Ok(());
    }
    Err(invalid_field(request, "resourceVersion", "", "must be specified for an update"))
}

const IMMUTABLE: &str = "field is immutable";

fn invalid_field(request: &ResourceRequest, field: &str, value: &str, detail: &str) -> Status {
    let message = format!("Invalid value: {value:?}: {detail}");
    let cause = Cause {
        reason: CauseReason::FieldValueInvalid,
        message,
        field: format!("metadata.{field}"),
    };
    invalid(&request.kind, &request.target.name, vec![cause])
}
