//! Checks that schemas inside `allOf`, `anyOf`, `oneOf` and `not` only constrain values and declare
//! no structure.
use crate::validation::errors::FieldErrors;
use serde_json::{Value, json};

/// The position of a schema in its parent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum SchemaPosition {
    Root,
    Item,
    Field,
}

impl SchemaPosition {
    pub(super) fn typeless(self) -> &'static str {
        match self {
            Self::Root => "must not be empty at the root",
            Self::Item => "must not be empty for specified array items",
            Self::Field => "must not be empty for specified object fields",
        }
    }
}

/// The forbidden keywords, each with its error message.
const STRUCTURE: [(&str, &str); 12] = [
    ("type", "must be empty to be structural"),
    ("additionalProperties", "must be undefined to be structural"),
    ("default", "must be undefined to be structural"),
    ("title", "must be empty to be structural"),
    ("description", "must be empty to be structural"),
    ("nullable", "must be false to be structural"),
    ("externalDocs", "must be undefined to be structural"),
    ("x-kubernetes-preserve-unknown-fields", "must be false to be structural"),
    ("x-kubernetes-embedded-resource", "must be false to be structural"),
    ("x-kubernetes-int-or-string", "must be false to be structural"),
    ("x-kubernetes-list-map-keys", "must be empty to be structural"),
    ("x-kubernetes-validations", "must be empty to be structural"),
];
const UNDEFINED: [&str; 2] = ["x-kubernetes-list-type", "x-kubernetes-map-type"];

/// Checks the value constraints of a structural schema.
pub(super) fn values(schema: &Value, path: &str, errors: &mut FieldErrors) {
    // An int-or-string may repeat its types in these two forms.
    let pair = is_int_or_string(&schema["anyOf"]);
    let first = is_int_or_string(&schema["allOf"][0]["anyOf"]);
    check_subschemas(schema, path, pair, first, errors);
}

fn is_int_or_string(any_of: &Value) -> bool {
    *any_of == json!([{"type": "integer"}, {"type": "string"}])
}

fn check_subschemas(schema: &Value, path: &str, pair: bool, first: bool, errors: &mut FieldErrors) {
    for field in ["anyOf", "allOf", "oneOf"] {
        if field == "anyOf" && pair {
            continue;
        }
        for (at, inner) in schema[field].as_array().into_iter().flatten().enumerate() {
            let skip = field == "allOf" && at == 0 && first;
            nested(inner, &format!("{path}.{field}[{at}]"), skip, errors);
        }
    }
    if schema["not"].is_object() {
        nested(&schema["not"], &format!("{path}.not"), false, errors);
    }
}

fn nested(schema: &Value, path: &str, pair: bool, errors: &mut FieldErrors) {
    check_subschemas(schema, path, pair, false, errors);
    if schema["items"].is_object() {
        nested(&schema["items"], &format!("{path}.items"), false, errors);
    }
    for (name, inner) in schema["properties"].as_object().into_iter().flatten() {
        nested(inner, &format!("{path}.properties[{name}]"), false, errors);
    }
    for (field, detail) in STRUCTURE {
        if is_set(&schema[field]) {
            errors.forbidden(format!("{path}.{field}"), detail);
        }
    }
    for field in UNDEFINED {
        if is_set(&schema[field]) {
            errors.forbidden(format!("{path}.{field}"), "must be undefined to be structural");
        }
    }
    if !schema["properties"]["metadata"].is_null() {
        errors.forbidden(
            format!("{path}.properties[metadata]"),
            "must not be specified in a nested context",
        );
    }
}

fn is_set(value: &Value) -> bool {
    !matches!(value, Value::Null | Value::Bool(false))
        && value.as_str() != Some("")
        && value.as_array().is_none_or(|list| !list.is_empty())
}
