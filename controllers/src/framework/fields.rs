//! Copies fields between messages that have them in common.
use api::typed::Field;
use serde_json::Value;

/// Gives the field of `to` the value that it has in `from`, or removes it if `from` lacks it.
pub(crate) fn copy<T>(field: Field<T>, from: &Value, to: &mut Value) {
    let value = field.json(from);
    field.set_or_remove(to, (!value.is_null()).then(|| value.clone()));
}
