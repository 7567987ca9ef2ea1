//! Validates a CRD's `openAPIV3Schema`: it must be structural (KEP-1979), use only the supported
//! parts of OpenAPI v3, and have valid defaults. The messages are Kubernetes'.
mod complete;
mod defaults;
mod nested;
mod openapi;
mod root;
pub(super) mod rules;

use super::node::{self, SchemaNode};
use crate::unstructured::text;
use crate::validation::errors::FieldErrors;
use nested::SchemaPosition;
use serde_json::Value;

/// Validates the schema at `path`. `status` says whether its version has the status subresource.
///
/// The rules of `x-kubernetes-validations` are checked afterwards, because that is costly.
pub fn lint(schema: &Value, status: bool, path: &str, errors: &mut FieldErrors) {
    let before = errors.causes.len();
    root::check(schema, status, path, errors);
    let mut unreadable = FieldErrors::default();
    let read: SchemaNode = node::read(schema, path, &mut unreadable);
    let mut structural = FieldErrors::default();
    structural
        .causes
        .extend(unreadable.causes.extract_if(.., |cause| cause.field.ends_with(".pattern")));
    invariants(schema, SchemaPosition::Root, path, &mut structural);
    complete::check(schema, path, &mut structural);
    structural.causes.sort_by(|a, b| (&a.field, &a.message).cmp(&(&b.field, &b.message)));
    structural.causes.dedup();
    let sound = structural.causes.is_empty();
    errors.causes.append(&mut structural.causes);
    if sound && unreadable.causes.is_empty() {
        defaults::check(&read, path, errors);
    }
    openapi::check(schema, path, errors);
    // Nesting that is too deep is reported only if there are no other errors.
    if errors.causes.len() == before {
        errors.causes.append(&mut unreadable.causes);
    }
}

/// Checks the rules for every schema outside `allOf`, `anyOf`, `oneOf` and `not`.
fn invariants(schema: &Value, level: SchemaPosition, path: &str, errors: &mut FieldErrors) {
    let kind = text(schema, "type");
    if kind == "array" && schema["items"].is_null() {
        errors.required(format!("{path}.items"), "must be specified");
    }
    if schema["items"].is_object() {
        invariants(&schema["items"], SchemaPosition::Item, &format!("{path}.items"), errors);
    }
    for (name, inner) in entries(schema, "properties") {
        invariants(inner, SchemaPosition::Field, &format!("{path}.properties[{name}]"), errors);
    }
    let additional = &schema["additionalProperties"];
    if !additional.is_null() && level == SchemaPosition::Root {
        errors.forbidden(format!("{path}.additionalProperties"), "must not be used at the root");
    }
    if additional.is_object() {
        invariants(
            additional,
            SchemaPosition::Field,
            &format!("{path}.additionalProperties"),
            errors,
        );
    }
    extensions(schema, path, errors);
    nested::values(schema, path, errors);
    check_type(schema, level, path, errors);
    check_object_fields(schema, level, path, errors);
}

fn extensions(schema: &Value, path: &str, errors: &mut FieldErrors) {
    if !flag(schema, "x-kubernetes-int-or-string") {
        return;
    }
    for field in ["x-kubernetes-preserve-unknown-fields", "x-kubernetes-embedded-resource"] {
        if flag(schema, field) {
            let detail = "must be false if x-kubernetes-int-or-string is true";
            errors.invalid(format!("{path}.{field}"), &true.into(), detail);
        }
    }
}

/// Checks `type`.
fn check_type(schema: &Value, level: SchemaPosition, path: &str, errors: &mut FieldErrors) {
    let kind = text(schema, "type");
    let embedded = flag(schema, "x-kubernetes-embedded-resource");
    let preserves = flag(schema, "x-kubernetes-preserve-unknown-fields");
    let at = format!("{path}.type");
    let object = "must be object if x-kubernetes-embedded-resource is true";
    match kind {
        "" if embedded => errors.required(at.as_str(), object),
        "" if !preserves && !flag(schema, "x-kubernetes-int-or-string") => {
            errors.required(at.as_str(), level.typeless())
        }
        _ if embedded && kind != "object" => errors.invalid_text(at.as_str(), kind, object),
        _ => {}
    }
    if embedded && !schema["additionalProperties"].is_null() {
        let detail = "must not be used if x-kubernetes-embedded-resource is set";
        errors.forbidden(format!("{path}.additionalProperties"), detail);
    }
    if level == SchemaPosition::Root && !kind.is_empty() && kind != "object" {
        errors.invalid_text(at, kind, "must be object at the root");
    }
    if embedded && !preserves && entries(schema, "properties").next().is_none() {
        let detail = "must not be empty if x-kubernetes-embedded-resource is true without \
            x-kubernetes-preserve-unknown-fields";
        errors.required(format!("{path}.properties"), detail);
    }
}

/// Checks the schemas of `apiVersion`, `kind` and `metadata`, at the root and in embedded
/// resources.
fn check_object_fields(
    schema: &Value,
    level: SchemaPosition,
    path: &str,
    errors: &mut FieldErrors,
) {
    if level != SchemaPosition::Root && !flag(schema, "x-kubernetes-embedded-resource") {
        return;
    }
    for (field, want) in [("kind", "string"), ("apiVersion", "string"), ("metadata", "object")] {
        let Some(inner) = schema["properties"].get(field) else { continue };
        let kind = text(inner, "type");
        if kind != want {
            let at = format!("{path}.properties[{field}].type");
            errors.invalid_text(at, kind, &format!("must be {want}"));
        }
    }
    let Some(metadata) =
        schema["properties"].get("metadata").filter(|_| level == SchemaPosition::Root)
    else {
        return;
    };
    // `default` is checked elsewhere, and value constraints are allowed.
    let mut rest = metadata.as_object().cloned().unwrap_or_default();
    if entries(metadata, "properties").all(|(name, _)| matches!(name, "name" | "generateName")) {
        rest.remove("properties");
    }
    let structure = |name: &String| {
        matches!(
            name.as_str(),
            "properties" | "additionalProperties" | "items" | "nullable" | "title" | "description"
        ) || name.starts_with("x-kubernetes-")
    };
    if rest.keys().any(structure) {
        let detail = "must not specify anything other than name and generateName, but metadata is \
            implicitly specified";
        errors.forbidden(format!("{path}.properties[metadata]"), detail);
    }
}

fn flag(schema: &Value, field: &str) -> bool {
    schema[field].as_bool().unwrap_or(false)
}

fn entries<'a>(schema: &'a Value, field: &str) -> impl Iterator<Item = (&'a str, &'a Value)> {
    schema[field].as_object().into_iter().flatten().map(|(name, inner)| (name.as_str(), inner))
}

#[cfg(test)]
mod tests;
