//! Converts the v3 documents to the single OpenAPI v2 document that older clients and Argo CD read.
//! Custom schemas lose the features that v2 lacks, as in Kubernetes' `ToStructuralOpenAPIV2`.
use crate::kind::{Kind, Schema};
use crate::openapi::schemas::{DELETE_OPTIONS, add_object_members, name};
use serde_json::{Map, Value, json};

/// Keywords of a custom schema that are left out of the v2 document.
const DROPPED_KEYWORDS: [&str; 16] = [
    "$ref",
    "$schema",
    "additionalItems",
    "allOf",
    "anyOf",
    "definitions",
    "dependencies",
    "example",
    "externalDocs",
    "id",
    "not",
    "nullable",
    "oneOf",
    "patternProperties",
    "discriminator",
    "xml",
];

/// Converts and merges the v3 documents.
pub(super) fn from_v3(documents: impl Iterator<Item = Value>, kinds: &[&Kind]) -> Value {
    let mut paths = Map::new();
    let mut definitions = Map::new();
    for mut document in documents {
        for (path, item) in into_map(document["paths"].take()) {
            paths.insert(path, path_item(item));
        }
        for (name, schema) in into_map(document["components"]["schemas"].take()) {
            if !definitions.contains_key(&name) {
                definitions.insert(name, builtin(schema));
            }
        }
    }
    for kind in kinds {
        if let (Schema::Custom(schema), Some(known)) =
            (&kind.schema, definitions.get_mut(&name(kind)))
        {
            let mut converted = custom(&schema.source(), known["properties"].take());
            converted["x-kubernetes-group-version-kind"] =
                known["x-kubernetes-group-version-kind"].take();
            *known = converted;
        }
    }
    // Every group accepts DeleteOptions.
    let all: Vec<Value> = groups(kinds)
        .into_iter()
        .map(
            |(group, version)| json!({"group": group, "version": version, "kind": "DeleteOptions"}),
        )
        .collect();
    if let Some(options) = definitions.get_mut(DELETE_OPTIONS) {
        options["x-kubernetes-group-version-kind"] = all.into();
    }
    json!({
        "swagger": "2.0",
        "info": {"title": "Kubernetes", "version": "v1.36.0"},
        "paths": paths,
        "definitions": definitions,
    })
}

fn groups<'a>(kinds: &[&'a Kind]) -> Vec<(&'a str, &'a str)> {
    let mut groups: Vec<(&str, &str)> =
        kinds.iter().map(|kind| (&*kind.group, &*kind.version)).collect();
    groups.sort_unstable();
    groups.dedup();
    groups
}

fn into_map(value: Value) -> Map<String, Value> {
    match value {
        Value::Object(fields) => fields,
        _ => Map::new(),
    }
}

fn path_item(item: Value) -> Value {
    let operations = into_map(item).into_iter().map(|(name, field)| match name.as_str() {
        "parameters" => (name, list(field).into_iter().map(parameter).collect()),
        _ => (name, operation(field)),
    });
    Value::Object(operations.collect())
}

fn list(value: Value) -> Vec<Value> {
    match value {
        Value::Array(items) => items,
        _ => Vec::new(),
    }
}

/// In v2, the keywords of a parameter's schema are part of the parameter itself.
fn parameter(mut parameter: Value) -> Value {
    for (name, field) in into_map(parameter["schema"].take()) {
        parameter[name] = field;
    }
    if let Some(parameter) = parameter.as_object_mut() {
        parameter.remove("schema");
    }
    parameter
}

fn operation(mut operation: Value) -> Value {
    let mut parameters: Vec<Value> =
        list(operation["parameters"].take()).into_iter().map(parameter).collect();
    let mut consumes = vec![Value::from("*/*")];
    let mut produces = Vec::new();
    let body = operation["requestBody"].take();
    if let Some((_, content)) =
        body["content"].as_object().and_then(|content| content.iter().next())
    {
        let mut parameter =
            json!({"name": "body", "in": "body", "schema": builtin(content["schema"].clone())});
        if body["required"] == true {
            parameter["required"] = true.into();
        }
        parameters.insert(0, parameter);
        consumes =
            into_map(body["content"].clone()).into_iter().map(|(media, _)| media.into()).collect();
    }
    let mut responses = Map::new();
    for (code, mut response) in into_map(operation["responses"].take()) {
        let content = into_map(response["content"].take());
        let mut v2_response = json!({"description": response["description"].take()});
        if let Some((_, first)) = content.iter().next() {
            v2_response["schema"] = builtin(first["schema"].clone());
            produces = content.keys().map(|media| Value::from(media.as_str())).collect();
        }
        responses.insert(code, v2_response);
    }
    let mut converted = into_map(operation);
    converted.remove("requestBody");
    if parameters.is_empty() {
        converted.remove("parameters");
    } else {
        converted.insert("parameters".into(), parameters.into());
    }
    converted.insert("responses".into(), Value::Object(responses));
    converted.insert("consumes".into(), consumes.into());
    converted.insert("produces".into(), produces.into());
    converted.insert("schemes".into(), json!(["https"]));
    Value::Object(converted)
}

/// Converts a built-in schema to v2: plain references and a single type.
fn builtin(schema: Value) -> Value {
    let mut converted = Map::new();
    for (name, field) in into_map(schema) {
        match name.as_str() {
            "allOf" => {
                converted.extend(list(field).into_iter().flat_map(|one| into_map(builtin(one))))
            }
            "oneOf" => {
                converted.insert("type".into(), "string".into());
            }
            "$ref" => {
                let text = field
                    .as_str()
                    .unwrap_or_default()
                    .replace("#/components/schemas/", "#/definitions/");
                converted.insert(name, text.into());
            }
            "properties" => {
                let inner =
                    into_map(field).into_iter().map(|(name, schema)| (name, builtin(schema)));
                converted.insert(name, Value::Object(inner.collect()));
            }
            "items" => {
                converted.insert(name, builtin(field));
            }
            "additionalProperties" if field.is_object() => {
                converted.insert(name, builtin(field));
            }
            _ => {
                converted.insert(name, field);
            }
        }
    }
    Value::Object(converted)
}

/// Converts a custom kind's schema. `known` holds its v3 properties, which provide the standard
/// object fields.
fn custom(source: &Value, mut known: Value) -> Value {
    if !source.is_object() || source["x-kubernetes-preserve-unknown-fields"] == true {
        // With any properties listed, clients would reject the unknown fields.
        return json!({"type": "object"});
    }
    let mut converted = structural(source);
    if !converted["properties"].is_object() {
        converted["properties"] = json!({});
    }
    for name in ["apiVersion", "kind", "metadata"] {
        converted["properties"][name] = builtin(known[name].take());
    }
    converted["type"] = "object".into();
    converted
}

fn structural(source: &Value) -> Value {
    let flag = |name: &str| source[name] == true;
    let nullable = flag("nullable");
    let open = flag("x-kubernetes-preserve-unknown-fields");
    let mut converted = Map::new();
    for (name, field) in source.as_object().into_iter().flatten() {
        let field = match (name.as_str(), field) {
            (name, _) if DROPPED_KEYWORDS.contains(&name) => continue,
            ("properties", Value::Object(fields)) => {
                fields.iter().map(|(name, inner)| (name.clone(), structural(inner))).collect()
            }
            ("items" | "additionalProperties", Value::Object(_)) => structural(field),
            _ => field.clone(),
        };
        converted.insert(name.clone(), field);
    }
    if nullable || open {
        converted.remove("items");
        converted.remove("properties");
    }
    let kind = source["type"].as_str().unwrap_or_default();
    if nullable || kind == "array" && !converted.contains_key("items") || kind == "object" && open {
        converted.remove("type");
    }
    required(source, &mut converted);
    let mut converted = Value::Object(converted);
    if flag("x-kubernetes-embedded-resource") && !open {
        add_object_members(&mut converted);
        for name in ["apiVersion", "kind", "metadata"] {
            converted["properties"][name] = builtin(converted["properties"][name].take());
        }
    }
    converted
}

/// Removes nullable fields from `required`, because v2 has no null.
fn required(source: &Value, converted: &mut Map<String, Value>) {
    let Some(Value::Array(names)) = converted.get_mut("required") else { return };
    names
        .retain(|name| source["properties"][name.as_str().unwrap_or_default()]["nullable"] != true);
    if names.is_empty() || source["additionalProperties"]["nullable"] == true {
        converted.remove("required");
    }
}
