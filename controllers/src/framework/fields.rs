//! Edits of fields that several controllers make.
use api::typed::Field;
use serde_json::Value;

/// Gives the field of `to` the value that it has in `from`, or removes it if `from` lacks it.
pub(crate) fn copy<T>(field: Field<T>, from: &Value, to: &mut Value) {
    let value = field.json(from);
    field.set_or_remove(to, (!value.is_null()).then(|| value.clone()));
}

/// Sets a number, or removes it if it is zero, as Kubernetes does for `omitempty` fields.
pub(crate) fn set_nonzero<N>(field: Field<Option<i64>>, message: &mut Value, number: N)
where
    N: Default + PartialEq + Into<Value>,
{
    field.set_or_remove(message, (number != N::default()).then_some(number));
}

/// Limits a count to what a field of the type int32 can hold. A sum needs this if a client has
/// written one of its terms.
pub(crate) fn saturated(count: impl TryInto<i32>) -> i32 {
    count.try_into().unwrap_or(i32::MAX)
}
