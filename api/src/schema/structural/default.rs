//! Applies the defaults of a structural schema to unset fields. This is idempotent.
use super::node::{AdditionalProperties, SchemaNode};
use serde_json::Value;

pub(super) fn root(node: &SchemaNode, value: &mut Value) {
    apply_defaults(node, value);
}

fn apply_defaults(node: &SchemaNode, value: &mut Value) {
    match value {
        Value::Object(fields) => {
            for (name, inner) in &node.properties {
                let missing = match fields.get(&**name) {
                    None => true,
                    // Null counts as unset, unless the field is nullable.
                    Some(Value::Null) => !inner.nullable,
                    Some(_) => false,
                };
                if let (true, Some(default)) = (missing, &inner.default) {
                    fields.insert(name.to_string(), default.clone());
                }
                if let Some(field) = fields.get_mut(&**name) {
                    apply_defaults(inner, field);
                }
            }
            if let AdditionalProperties::Of(inner) = &node.additional {
                let others = fields
                    .iter_mut()
                    .filter(|(name, _)| !node.properties.contains_key(name.as_str()));
                others.for_each(|(_, field)| apply_defaults(inner, field));
            }
        }
        Value::Array(items) => {
            if let Some(inner) = &node.items {
                items.iter_mut().for_each(|item| apply_defaults(inner, item));
            }
        }
        _ => {}
    }
}
