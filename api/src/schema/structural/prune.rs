//! Removes the fields that a structural schema does not declare, and reports their paths.
use super::node::{AdditionalProperties, SchemaNode};
use crate::schema::fields;
use crate::schema::structure::{OBJECT_META, message};
use serde_json::Value;

/// Fields that are kept in every object and embedded resource, regardless of the schema.
const OBJECT_FIELDS: [&str; 3] = ["apiVersion", "kind", "metadata"];

pub(super) fn root(node: &SchemaNode, value: &mut Value, pruned: &mut Vec<String>) {
    object(node, value, true, "", pruned);
}

/// Rewrites `3.0` as `3`, because typed clients cannot decode it as an integer.
pub(super) fn normalize_numbers(value: &mut Value) {
    match value {
        Value::Object(fields) => fields.values_mut().for_each(normalize_numbers),
        Value::Array(items) => items.iter_mut().for_each(normalize_numbers),
        Value::Number(number) if number.is_f64() => {
            let plain = number.as_f64().filter(|number| number.fract() == 0.0);
            // A number outside the range of i64 is left unchanged.
            if let Some(whole) = plain.and_then(|number| format!("{number:.0}").parse::<i64>().ok())
            {
                *value = whole.into();
            }
        }
        _ => {}
    }
}

/// Prunes a single value that is not the root.
pub(super) fn nested(node: &SchemaNode, value: &mut Value, pruned: &mut Vec<String>) {
    prune_value(node, value, "", pruned);
}

fn prune_value(node: &SchemaNode, value: &mut Value, path: &str, pruned: &mut Vec<String>) {
    match value {
        Value::Object(fields) => {
            if let Some(meta) =
                fields.get_mut("metadata").filter(|meta| node.embedded && meta.is_object())
            {
                metadata(meta, path, pruned);
            }
            object(node, value, node.embedded, path, pruned);
        }
        Value::Array(items) => {
            let Some(inner) = &node.items else { return };
            for (at, item) in items.iter_mut().enumerate() {
                prune_value(inner, item, &format!("{path}[{at}]"), pruned);
            }
        }
        _ => {}
    }
}

fn object(node: &SchemaNode, value: &mut Value, whole: bool, path: &str, pruned: &mut Vec<String>) {
    let Value::Object(fields) = value else { return };
    let names: Vec<String> = fields.keys().cloned().collect();
    for name in names {
        if whole && OBJECT_FIELDS.contains(&name.as_str()) {
            continue;
        }
        let here = if path.is_empty() { name.clone() } else { format!("{path}.{name}") };
        let Some(field) = fields.get_mut(&name) else { continue };
        let declared: Option<&SchemaNode> =
            match (node.properties.get(name.as_str()), &node.additional) {
                (Some(inner), _) => Some(inner),
                (None, AdditionalProperties::Of(inner)) => Some(inner),
                _ => None,
            };
        match (declared, &node.additional) {
            // Such a null means that the field is unset, and is not reported.
            (Some(inner), _) if field.is_null() && !inner.nullable && inner.default.is_none() => {
                fields.remove(&name);
            }
            (Some(inner), _) => prune_value(inner, field, &here, pruned),
            (None, AdditionalProperties::None) if !node.preserve => {
                fields.remove(&name);
                pruned.push(here);
            }
            (None, _) => {}
        }
    }
}

/// Removes unknown fields from embedded metadata. Wrong types are left for validation.
fn metadata(meta: &mut Value, path: &str, pruned: &mut Vec<String>) {
    let mut known = meta.clone();
    let Some(Ok(unknown)) = message(OBJECT_META).map(|message| fields::check(message, &mut known))
    else {
        return;
    };
    if !unknown.is_empty() {
        *meta = known;
    }
    let path = if path.is_empty() { "metadata".to_owned() } else { format!("{path}.metadata") };
    pruned.extend(unknown.into_iter().map(|name| format!("{path}.{name}")));
}
