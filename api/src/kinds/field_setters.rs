//! Helpers for setting defaults. They never replace a value that is set.
use serde_json::{Map, Value};

/// Sets the field to `default` if it is missing or null.
pub(crate) fn set(value: &mut Value, member: &str, default: Value) {
    if let Some(fields) = value.as_object_mut()
        && fields.get(member).is_none_or(Value::is_null)
    {
        fields.insert(member.to_owned(), default);
    }
}

/// Like [`set`], but also replaces `0` and `""`: for a field that is no pointer in Go.
pub(crate) fn set_if_zero(value: &mut Value, member: &str, default: Value) {
    match value.get_mut(member) {
        Some(present) if *present == 0 || *present == "" => *present = default,
        _ => set(value, member, default),
    }
}

pub(crate) fn is_missing(value: &Value, member: &str) -> bool {
    value.get(member).is_none_or(Value::is_null)
}

/// Returns the field as an object, creating it if needed. If `value` is not an object, returns
/// `value`, on which defaults have no effect.
pub(crate) fn object_mut<'a>(value: &'a mut Value, member: &str) -> &'a mut Value {
    if !value.is_object() {
        return value;
    }
    let inner = &mut value[member];
    if inner.is_null() {
        *inner = Value::Object(Map::new());
    }
    inner
}

/// Iterates over a list field, which may be missing.
pub(crate) fn items_mut<'a>(
    value: &'a mut Value,
    member: &str,
) -> impl Iterator<Item = &'a mut Value> {
    value.get_mut(member).and_then(Value::as_array_mut).into_iter().flatten()
}

#[cfg(test)]
mod tests;
