//! Reads and validates what a node writes over link as the API server does with the same object
//! over HTTP: unknown fields are dropped, wrong types and values are refused.
use api::kind::Kind;
use api::schema;
use api::status::Status;
use serde_json::Value;

fn kind(resource: &str) -> Result<&'static Kind, String> {
    let known = api::kinds::builtin().iter().find(|kind| &*kind.resource == resource);
    known.ok_or_else(|| format!("there is no resource {resource}"))
}

fn message(status: Status) -> String {
    status.message.clone()
}

/// Adds the defaults of the fields that `value` leaves out, as each write over HTTP does.
pub fn complete(resource: &str, value: &mut Value) -> Result<(), String> {
    api::kinds::default(kind(resource)?, value);
    Ok(())
}

/// Completes and validates a new object.
pub fn created(resource: &str, value: &mut Value) -> Result<(), String> {
    let kind = kind(resource)?;
    schema::check_fields(kind, value).map_err(message)?;
    api::kinds::default(kind, value);
    api::validation::create(kind, value).map_err(message)
}

/// Validates an object whose status is new, and has passed `check_types`. The quality of service of
/// a pod stays, if the node does not report it.
pub fn updated(resource: &str, old: &Value, new: &mut Value) -> Result<(), String> {
    let kind = kind(resource)?;
    (api::kinds::strategy(kind).subresource("status").reset_fields)(old, new);
    api::validation::update(kind, old, new, "status").map_err(message)
}

/// Checks the types of the fields that a node has reported. The code that merges them into a stored
/// object relies on that.
pub fn check_types(resource: &str, value: &mut Value) -> Result<(), String> {
    schema::check_fields(kind(resource)?, value).map(drop).map_err(message)
}
