//! Finds the embedded resources (`x-kubernetes-embedded-resource`) in an object.
use super::node::{AdditionalProperties, SchemaNode};
use serde_json::Value;

pub(super) fn find<'v>(
    node: &SchemaNode,
    value: &'v Value,
    path: &str,
    found: &mut Vec<(String, &'v Value)>,
) {
    match value {
        Value::Object(fields) => {
            for (name, field) in fields {
                let inner = match (node.properties.get(name.as_str()), &node.additional) {
                    (Some(inner), _) => inner,
                    (None, AdditionalProperties::Of(inner)) => inner,
                    _ => continue,
                };
                let path = if path.is_empty() { name.clone() } else { format!("{path}.{name}") };
                one(inner, field, path, found);
            }
        }
        Value::Array(items) => {
            let Some(inner) = &node.items else { return };
            for (at, item) in items.iter().enumerate() {
                one(inner, item, format!("{path}[{at}]"), found);
            }
        }
        _ => {}
    }
}

fn one<'v>(
    node: &SchemaNode,
    value: &'v Value,
    path: String,
    found: &mut Vec<(String, &'v Value)>,
) {
    if node.embedded && value.is_object() {
        found.push((path.clone(), value));
    }
    find(node, value, &path, found);
}
