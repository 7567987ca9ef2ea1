//! Encoding and admission of the objects that controllers write.
use model::object::Body;
use serde_json::Value;
use store::view::View;

/// Encodes an object of `resource`. Returns `None` if it is too large; the caller then skips the
/// write.
pub(crate) fn body(resource: &str, value: &Value) -> Option<Body> {
    api::kinds::body(resource, value).ok()
}

/// Runs defaulting and admission on a new object of `resource`. Error messages use the name
/// `display_name`.
///
/// # Errors
/// The message with which admission would reject a client's request.
pub(crate) fn admit(
    view: &View,
    resource: &str,
    display_name: &str,
    value: &mut Value,
) -> Result<(), String> {
    let Some(kind) = api::kinds::builtin().iter().find(|kind| &*kind.resource == resource) else {
        return Ok(());
    };
    api::admission::admit_controller_object(kind, view, view.time(), display_name, value)
        .map_err(|status| status.message.clone())
}
