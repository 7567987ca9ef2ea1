//! Checks that each field used inside `allOf`, `anyOf`, `oneOf` or `not` is also declared outside
//! of them.
use crate::validation::errors::FieldErrors;
use serde_json::Value;

pub(super) fn check(schema: &Value, path: &str, errors: &mut FieldErrors) {
    check_subschemas(schema, schema, path, path, errors);
}

/// `limits` is the subschema at `there`. `schema` is the structural schema of the same value, at
/// `path`.
fn check_subschemas(
    limits: &Value,
    schema: &Value,
    path: &str,
    there: &str,
    errors: &mut FieldErrors,
) {
    if limits["not"].is_object() {
        nested(&limits["not"], schema, path, &format!("{there}.not"), errors);
    }
    for field in ["allOf", "anyOf", "oneOf"] {
        for (at, inner) in limits[field].as_array().into_iter().flatten().enumerate() {
            nested(inner, schema, path, &format!("{there}.{field}[{at}]"), errors);
        }
    }
}

fn nested(limits: &Value, schema: &Value, path: &str, there: &str, errors: &mut FieldErrors) {
    check_subschemas(limits, schema, path, there, errors);
    if limits["items"].is_object() {
        let path = format!("{path}.items");
        let there = format!("{there}.items");
        check_declared(&limits["items"], &schema["items"], &path, &there, errors);
    }
    for (name, inner) in limits["properties"].as_object().into_iter().flatten() {
        let path = format!("{path}.properties[{name}]");
        let there = format!("{there}.properties[{name}]");
        check_declared(inner, &schema["properties"][name.as_str()], &path, &there, errors);
    }
}

fn check_declared(
    limits: &Value,
    schema: &Value,
    path: &str,
    there: &str,
    errors: &mut FieldErrors,
) {
    if schema.is_null() {
        errors.required(path, &format!("because it is defined in {there}"));
    } else {
        nested(limits, schema, path, there, errors);
    }
}
