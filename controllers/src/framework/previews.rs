//! Builds the writes of a preview: a private copy of a view that answers "what if". Such a write
//! never enters the log, so it is not validated. It may do what no author could, such as take a
//! pod off its node.
use api::typed::AnyObject;
use model::command::{Change, Condition, Write};
use model::object::key::Key;
use model::object::{BodyError, Object};
use serde_json::Value;

/// Supposes that `value` is created.
///
/// # Errors
/// If the object is too large.
pub fn suppose_created(resource: &str, value: &Value) -> Result<Write, BodyError> {
    let metadata = AnyObject::new(value).metadata();
    let key = Key::new(resource, metadata.namespace(), metadata.name());
    let change = Change::Put(api::kinds::body(resource, value)?);
    Ok(Write { key, condition: Condition::Absent, change })
}

/// Supposes that `object` is replaced with `value`. Returns `None` if nothing changes.
///
/// # Errors
/// If the object is too large.
pub fn suppose_replaced(object: &Object, value: &Value) -> Result<Option<Write>, BodyError> {
    let body = api::kinds::replacement(object, value)?;
    if object.has_text(&body.text) {
        return Ok(None);
    }
    let condition = Condition::Revision(object.revision);
    Ok(Some(Write { key: object.key.clone(), condition, change: Change::Put(body) }))
}
