//! Builds the writes of every author that is not a client: controllers, the scheduler, the cloud,
//! the reports of nodes, and the member itself.
//!
//! In Kubernetes these authors send requests to the API server, which validates their objects. Here
//! they write to the log directly, so this module is the place where their objects are validated.
//! It takes the object in its final form and returns it encoded, so nothing can change the object
//! between the check and the log. `tools/tidy` lists the few places that may encode an object in
//! another way.
//!
//! An update is checked only in the parts that it changes, and is refused only for an error that
//! the stored object does not have. So an invalid object of an earlier version can be removed. The
//! replicas of a ReplicaSet differ only in a generated suffix, so one is validated for all. Each
//! endpoint of a Service is validated as it is listed, so that the list is never decoded.
use crate::kinds;
use crate::status::Status;
use crate::typed::AnyObject;
use crate::validation::stored;
use model::command::{Change, Condition, Write};
use model::object::key::Key;
use model::object::{Body, BodyError, Object};
use serde_json::Value;

/// The reason why an object may not enter the log.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum WriteError {
    /// The object is too large, is nested too deeply, or lacks its name or kind.
    #[error(transparent)]
    Encoding(#[from] BodyError),
    /// The API server would refuse the object with this 422.
    #[error(transparent)]
    Invalid(#[from] Status),
}

impl From<WriteError> for Status {
    fn from(error: WriteError) -> Self {
        match error {
            WriteError::Encoding(error) => Self::internal(error.to_string()),
            WriteError::Invalid(status) => status,
        }
    }
}

/// Returns the write that creates `object`, on the condition that its name is not in use.
/// `resource` is the storage resource, such as `deployments.apps`.
///
/// # Errors
/// If the object is invalid, or cannot be encoded.
pub fn create(resource: &str, object: &Value) -> Result<Write, WriteError> {
    let body = kinds::body(resource, object)?;
    stored::check_new(resource, object)?;
    Ok(write(resource, None, object, body))
}

/// Returns the write that replaces `old` with `new`, on the condition that `old` is still current.
/// There is a write even if nothing changes, because its condition can guard a command.
///
/// # Errors
/// If `new` has an error that `old` does not have, or cannot be encoded.
pub fn update(old: &Object, new: &Value) -> Result<Write, WriteError> {
    let body = kinds::replacement(old, new)?;
    stored::check_update(old, new, &body)?;
    Ok(write(&old.key.resource, Some(old), new, body))
}

/// Like [`update`], but returns `None` if nothing changes.
///
/// # Errors
/// As [`update`].
pub fn update_if_changed(old: &Object, new: &Value) -> Result<Option<Write>, WriteError> {
    let body = kinds::replacement(old, new)?;
    if old.has_text(&body.text) {
        return Ok(None);
    }
    stored::check_update(old, new, &body)?;
    Ok(Some(write(&old.key.resource, Some(old), new, body)))
}

/// Calls [`update`] if there is an `old` object, and [`create`] otherwise.
///
/// # Errors
/// As these functions.
pub fn put(resource: &str, old: Option<&Object>, new: &Value) -> Result<Write, WriteError> {
    match old {
        Some(old) => update(old, new),
        None => create(resource, new),
    }
}

/// Like [`put`], for an object that its author has built from typed values and has encoded as
/// `body`. `object` may lack a long list whose items the author has validated.
///
/// # Errors
/// If the object is invalid or too large.
pub fn put_built(
    resource: &str,
    old: Option<&Object>,
    object: &Value,
    body: Body,
) -> Result<Write, WriteError> {
    let body = match old {
        Some(old) => kinds::check_replacement(old, body)?,
        None => kinds::check_size(body)?,
    };
    stored::check_built(resource, old, object)?;
    Ok(write(resource, old, object, body))
}

fn write(resource: &str, old: Option<&Object>, object: &Value, body: Body) -> Write {
    let change = Change::Put(body);
    let Some(old) = old else {
        let metadata = AnyObject::new(object).metadata();
        let key = Key::new(resource, metadata.namespace(), metadata.name());
        return Write { key, condition: Condition::Absent, change };
    };
    Write { key: old.key.clone(), condition: Condition::Revision(old.revision), change }
}
