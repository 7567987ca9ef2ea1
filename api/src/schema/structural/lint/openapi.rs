//! Checks that a schema uses only the supported parts of OpenAPI v3, and consistent
//! `x-kubernetes-*` extensions.
use crate::validation::errors::FieldErrors;
use serde_json::Value;

const TYPES: [&str; 6] = ["array", "boolean", "integer", "number", "object", "string"];
const META: [&str; 3] = ["metadata", "kind", "apiVersion"];

/// The restrictions that a schema inherits from its parents.
#[derive(Clone, Copy)]
struct Restrictions<'a> {
    root: bool,
    /// Inside `metadata`, `kind` or `apiVersion` of an object.
    meta: bool,
    /// The reason why defaults are forbidden here, if they are.
    no_default: Option<&'a str>,
}

pub(super) fn check(schema: &Value, path: &str, errors: &mut FieldErrors) {
    check_schema(schema, Restrictions { root: true, meta: false, no_default: None }, path, errors);
}

fn check_schema(
    schema: &Value,
    restrictions: Restrictions<'_>,
    path: &str,
    errors: &mut FieldErrors,
) {
    check_unsupported(schema, restrictions, path, errors);
    let inner = Restrictions { root: false, ..restrictions };
    let additional = &schema["additionalProperties"];
    if additional.is_object() || additional.is_boolean() {
        let some = schema["properties"].as_object().is_some_and(|fields| !fields.is_empty());
        if some && *additional != true {
            let detail = "additionalProperties and properties are mutual exclusive";
            errors.forbidden(format!("{path}.additionalProperties"), detail);
        }
        let detail =
            restrictions.meta.then_some("inside additionalProperties applying to object metadata");
        let inner = Restrictions { no_default: detail.or(restrictions.no_default), ..inner };
        check_schema(additional, inner, &format!("{path}.additionalProperties"), errors);
    }
    let object = restrictions.root || schema["x-kubernetes-embedded-resource"] == true;
    for (name, field) in schema["properties"].as_object().into_iter().flatten() {
        let meta = object && META.contains(&name.as_str());
        let detail = format!("in top-level {name}");
        let no_default =
            if meta && restrictions.root { Some(detail.as_str()) } else { restrictions.no_default };
        let inner = Restrictions { meta: restrictions.meta || meta, no_default, ..inner };
        check_schema(field, inner, &format!("{path}.properties[{name}]"), errors);
    }
    if schema["not"].is_object() {
        check_schema(&schema["not"], inner, &format!("{path}.not"), errors);
    }
    for field in ["allOf", "oneOf", "anyOf"] {
        for (at, part) in schema[field].as_array().into_iter().flatten().enumerate() {
            check_schema(part, inner, &format!("{path}.{field}[{at}]"), errors);
        }
    }
    if schema["items"].is_object() {
        check_schema(&schema["items"], inner, &format!("{path}.items"), errors);
    }
    extensions(schema, path, errors);
}

/// Rejects OpenAPI features that Kubernetes does not support.
fn check_unsupported(
    schema: &Value,
    restrictions: Restrictions<'_>,
    path: &str,
    errors: &mut FieldErrors,
) {
    let kind = schema["type"].as_str().unwrap_or_default();
    if !kind.is_empty() && !TYPES.contains(&kind) {
        errors.unsupported(format!("{path}.type"), &schema["type"], &TYPES);
    }
    if let (Some(detail), false) = (restrictions.no_default, schema["default"].is_null()) {
        errors.forbidden(format!("{path}.default"), &format!("must not be set {detail}"));
    }
    if !schema["$schema"].is_null() {
        errors.invalid_text(path, "", "OpenAPIV3Schema 'schema' is not supported");
    }
    for field in
        ["id", "additionalItems", "patternProperties", "definitions", "dependencies", "$ref"]
    {
        if !schema[field].is_null() {
            errors.forbidden(format!("{path}.{field}"), &format!("{field} is not supported"));
        }
    }
    if kind == "null" {
        let detail = "type cannot be set to null, use nullable as an alternative";
        errors.forbidden(format!("{path}.type"), detail);
    }
    if schema["items"].is_array() {
        errors.forbidden(format!("{path}.items"), "items must be a schema object and not an array");
    }
    if restrictions.meta && schema["x-kubernetes-embedded-resource"] == true {
        let detail = "must not be used inside of resource meta";
        errors.forbidden(format!("{path}.x-kubernetes-embedded-resource"), detail);
    }
    if schema["uniqueItems"] == true {
        let detail =
            "uniqueItems cannot be set to true since the runtime complexity becomes quadratic";
        errors.forbidden(format!("{path}.uniqueItems"), detail);
    }
}

fn extensions(schema: &Value, path: &str, errors: &mut FieldErrors) {
    if schema["x-kubernetes-preserve-unknown-fields"] == false {
        let at = format!("{path}.x-kubernetes-preserve-unknown-fields");
        errors.invalid(at, &false.into(), "must be true or undefined");
    }
    for (field, want) in [("x-kubernetes-map-type", "object"), ("x-kubernetes-list-type", "array")]
    {
        let kind = schema["type"].as_str().unwrap_or_default();
        if schema[field].is_null() || kind == want {
            continue;
        }
        let at = format!("{path}.type");
        let detail = format!("must be {want} if {field} is specified");
        if kind.is_empty() {
            errors.required(at, &detail)
        } else {
            errors.invalid_text(at, kind, &detail)
        }
    }
    for (field, known) in [
        ("x-kubernetes-map-type", &["atomic", "granular"][..]),
        ("x-kubernetes-list-type", &["atomic", "set", "map"]),
    ] {
        let value = &schema[field];
        if !value.is_null() && value.as_str().is_none_or(|word| !known.contains(&word)) {
            errors.unsupported_unsorted(format!("{path}.{field}"), value, known);
        }
    }
    lists(schema, path, errors);
}

/// Checks lists of the types `set` and `map`.
fn lists(schema: &Value, path: &str, errors: &mut FieldErrors) {
    let kind = schema["x-kubernetes-list-type"].as_str();
    let items = &schema["items"];
    let keys: Vec<&str> = schema["x-kubernetes-list-map-keys"]
        .as_array()
        .into_iter()
        .flatten()
        .filter_map(Value::as_str)
        .collect();
    if kind == Some("set") && items.is_object() {
        for (of, field, fine) in [
            ("array", "x-kubernetes-list-type", items["x-kubernetes-list-type"].is_null()),
            ("object", "x-kubernetes-map-type", false),
        ] {
            if items["type"] == of && !fine && items[field] != "atomic" {
                let detail = "must be atomic as item of a list with x-kubernetes-list-type=set";
                errors.invalid(format!("{path}.items.{field}"), &items[field], detail);
            }
        }
    }
    if !keys.is_empty() && kind != Some("map") {
        let at = format!("{path}.x-kubernetes-list-type");
        let detail = "must be map if x-kubernetes-list-map-keys is non-empty";
        match kind {
            None => errors.required(at, detail),
            Some(kind) => errors.invalid_text(at, kind, detail),
        }
    }
    if kind == Some("map") {
        map(schema, &keys, path, errors);
    }
    if let Some(kind) =
        kind.filter(|kind| matches!(*kind, "set" | "map") && items["nullable"] == true)
    {
        errors.forbidden(
            format!("{path}.items.nullable"),
            &format!("cannot be nullable when x-kubernetes-list-type is {kind}"),
        );
    }
}

fn map(schema: &Value, keys: &[&str], path: &str, errors: &mut FieldErrors) {
    let items = &schema["items"];
    let at = format!("{path}.x-kubernetes-list-map-keys");
    if keys.is_empty() {
        errors.required(at.as_str(), "must not be empty if x-kubernetes-list-type is map");
    }
    if items.is_null() {
        errors.required(
            format!("{path}.items"),
            "must have a schema if x-kubernetes-list-type is map",
        );
        return;
    }
    if items["type"] != "object" {
        let kind = items["type"].as_str().unwrap_or_default();
        let detail = "must be object if parent array's x-kubernetes-list-type is map";
        errors.invalid_text(format!("{path}.items.type"), kind, detail);
        return;
    }
    for (number, key) in keys.iter().enumerate() {
        let inner = &items["properties"][*key];
        let key_path = format!("{path}.items.properties[{key}]");
        if keys[..number].contains(key) {
            errors.invalid(
                at.as_str(),
                &schema["x-kubernetes-list-map-keys"],
                "must not contain duplicate entries",
            );
        }
        if inner.is_null() {
            let detail = "entries must all be names of item properties";
            errors.invalid(at.as_str(), &schema["x-kubernetes-list-map-keys"], detail);
            continue;
        }
        if inner["type"] == "array" || inner["type"] == "object" {
            let detail = "must be a scalar type if parent array's x-kubernetes-list-type is map";
            errors.invalid(format!("{key_path}.type"), &items["type"], detail);
        }
        let required =
            items["required"].as_array().is_some_and(|list| list.iter().any(|name| name == key));
        if !required && inner["default"].is_null() {
            let detail = "this property is in x-kubernetes-list-map-keys, so it must have a \
                default or be a required property";
            errors.required(format!("{key_path}.default"), detail);
        }
        if inner["nullable"] == true {
            let detail = "this property is in x-kubernetes-list-map-keys, so it cannot be nullable";
            errors.forbidden(format!("{key_path}.nullable"), detail);
        }
    }
}
