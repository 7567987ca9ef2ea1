//! Applies the defaults of a structural schema to unset fields. This is idempotent.
use super::node::{AdditionalProperties, SchemaNode};
use serde_json::Value;

pub(super) fn root(node: &SchemaNode, value: &mut Value) {
    apply_defaults(node, value, &mut 0);
}

/// A lower bound of the size of the value's JSON.
fn size(value: &Value) -> usize {
    match value {
        Value::Object(fields) => {
            1 + fields.iter().map(|(name, value)| name.len() + 4 + size(value)).sum::<usize>()
        }
        Value::Array(items) => 1 + items.iter().map(|item| 1 + size(item)).sum::<usize>(),
        Value::String(text) => text.len() + 2,
        _ => 1,
    }
}

/// Stops when the `added` bytes alone are more than can be stored.
fn apply_defaults(node: &SchemaNode, value: &mut Value, added: &mut usize) {
    if *added > model::limits::STORED_OBJECT_BYTES_MAX {
        return;
    }
    // Null counts as unset, unless the field is nullable.
    if let Some(default) = node.default.as_ref().filter(|_| value.is_null() && !node.nullable) {
        *value = default.clone();
        *added += size(default);
    }
    match value {
        Value::Object(fields) => {
            for (name, inner) in &node.properties {
                if let Some(default) = &inner.default
                    && !fields.contains_key(&**name)
                {
                    fields.insert(name.to_string(), default.clone());
                    *added += size(default) + name.len() + 3;
                }
                if let Some(field) = fields.get_mut(&**name) {
                    apply_defaults(inner, field, added);
                }
            }
            if let AdditionalProperties::Of(inner) = &node.additional {
                let others = fields
                    .iter_mut()
                    .filter(|(name, _)| !node.properties.contains_key(name.as_str()));
                others.for_each(|(_, field)| apply_defaults(inner, field, added));
            }
        }
        Value::Array(items) => {
            if let Some(inner) = &node.items {
                items.iter_mut().for_each(|item| apply_defaults(inner, item, added));
            }
        }
        _ => {}
    }
}
