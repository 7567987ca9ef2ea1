//! The CEL types of a schema, and the bounds of their sizes (upstream: `SchemaDeclType`).
use super::node::{AdditionalProperties, SchemaNode};
use cel::{Declared, Type};
use std::collections::BTreeMap;
use std::sync::Arc;

/// A value without a bound may fill a whole request.
pub(super) const REQUEST_BYTES: u64 = 3 << 20;
/// The same without two quotes or brackets.
const CONTENT_BYTES: u64 = REQUEST_BYTES - 2;

/// Returns `None` for a value without a type, which rules cannot read. A whole resource has
/// `embedded` set.
#[must_use]
pub fn declare(node: &SchemaNode) -> Option<Declared> {
    let limits = &node.limits;
    // A character has up to four bytes.
    let text_bytes = limits.length.1.map(|length| length.saturating_mul(4));
    let values = limits.one_of_values.iter();
    let longest_value = values.map(|value| value.as_str().map_or(0, str::len) as u64).max();

    Some(match (&*node.kind, &*limits.format, &node.additional) {
        _ if node.int_or_string => scalar("dyn", 1, text_bytes.unwrap_or(CONTENT_BYTES)),
        ("boolean", ..) => scalar("bool", 4, 0),
        ("integer", ..) => scalar("int", 1, 0),
        ("number", ..) => scalar("double", 1, 0),
        ("string", "byte", _) => scalar("bytes", 2, limits.length.1.unwrap_or(CONTENT_BYTES)),
        ("string", "duration", _) => scalar("duration", 3, 32),
        ("string", "date", _) => scalar("timestamp", 12, 12),
        ("string", "date-time", _) => scalar("timestamp", 21, 32),
        ("string", ..) => {
            scalar("string", 2, text_bytes.or(longest_value).unwrap_or(CONTENT_BYTES))
        }
        ("array", ..) => {
            let item = declare(node.items.as_ref()?)?;
            let size_max = limits.items.1.unwrap_or(CONTENT_BYTES / (item.bytes_min + 1));
            Declared {
                r#type: Type::list(item.r#type.clone()),
                size_max,
                bytes_min: 2,
                element: Some(Arc::new(item)),
            }
        }
        ("object", _, AdditionalProperties::Of(value)) => {
            let value = declare(value)?;
            let size_max = limits.property_count.1.unwrap_or(CONTENT_BYTES / (value.bytes_min + 6));
            Declared {
                r#type: Type::map(Type::STRING, value.r#type.clone()),
                size_max,
                bytes_min: 2,
                element: Some(Arc::new(value)),
            }
        }
        ("object", ..) => declare_object(node),
        _ => return None,
    })
}

fn declare_object(node: &SchemaNode) -> Declared {
    let typed =
        node.properties.iter().filter_map(|(name, inner)| Some((name.clone(), declare(inner)?)));
    let mut fields: BTreeMap<_, _> = typed.collect();
    let names = ["name", "generateName"];
    let type_names = ["apiVersion", "kind"];
    let is_complete = type_names.iter().all(|name| fields.contains_key(*name))
        && names
            .iter()
            .all(|name| fields.get("metadata").and_then(|one| one.field(name)).is_some());
    if node.embedded && !is_complete {
        let text = |name: &str| (name.into(), scalar("string", 2, CONTENT_BYTES));
        fields.extend(type_names.map(text));
        fields.insert("metadata".into(), object(names.map(text).into(), 0));
    }

    let has_default =
        |name: &str| node.properties.get(name).is_some_and(|one| one.default.is_some());
    let required: BTreeMap<_, _> =
        node.limits.required.iter().filter_map(|name| fields.get_key_value(name)).collect();
    let written = required.into_iter().filter(|(name, _)| !has_default(name));
    let bytes = written.map(|(name, field)| name.len() as u64 + field.bytes_min + 4).sum();
    object(fields, bytes)
}

fn object(fields: BTreeMap<Box<str>, Declared>, required_bytes: u64) -> Declared {
    Declared { bytes_min: 2 + required_bytes, ..Declared::of(Type::Object(Arc::new(fields))) }
}

fn scalar(name: &'static str, bytes_min: u64, size_max: u64) -> Declared {
    Declared { r#type: Type::parse(name), size_max, bytes_min, element: None }
}
