//! Reads and validates what a node writes over link as the API server does with the same object
//! over HTTP: unknown fields are dropped, wrong types and values are refused.
use crate::rejection::Rejection;
use api::kind::Kind;
use api::schema;
use serde_json::Value;

fn kind(resource: &str) -> Result<&'static Kind, Rejection> {
    let known = api::kinds::builtin().iter().find(|kind| &*kind.resource == resource);
    known.ok_or_else(|| Rejection::UnknownResource(resource.into()))
}

/// Adds the defaults of the fields that `value` leaves out, as each write over HTTP does.
pub fn complete(resource: &str, value: &mut Value) -> Result<(), Rejection> {
    api::kinds::default(kind(resource)?, value);
    Ok(())
}

/// Completes and validates a new object.
pub fn created(resource: &str, value: &mut Value) -> Result<(), Rejection> {
    let kind = kind(resource)?;
    schema::check_fields(kind, value)?;
    api::kinds::default(kind, value);
    api::validation::create(kind, value).map_err(Rejection::Invalid)
}

/// Validates an object whose status is new, and has passed `check_types`. The quality of service of
/// a pod stays, if the node does not report it.
pub fn updated(resource: &str, old: &Value, new: &mut Value) -> Result<(), Rejection> {
    let kind = kind(resource)?;
    (api::kinds::strategy(kind).subresource("status").reset_fields)(old, new);
    api::validation::update(kind, old, new, "status").map_err(Rejection::Invalid)
}

/// Checks the types of the fields that a node has reported. The code that merges them into a stored
/// object relies on that.
pub fn check_types(resource: &str, value: &mut Value) -> Result<(), Rejection> {
    schema::check_fields(kind(resource)?, value).map(drop).map_err(Rejection::Invalid)
}
