//! Merges the OpenAPI v2 documents of aggregated API servers into the cluster's (Kubernetes'
//! `kube-openapi/pkg/aggregator`).
//!
//! kubectl refuses the whole document if one schema is malformed or refers to a missing one. So a
//! server's schemas are rebuilt from the fields that are known to be valid.
use serde_json::{Map, Value, json};

const DEFINITION_PREFIX: &str = "#/definitions/";
const KINDS: &str = "x-kubernetes-group-version-kind";
const OPERATIONS: [&str; 7] = ["get", "put", "post", "delete", "patch", "head", "options"];

/// The paths of one group version, and the definitions that they refer to.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Excerpt {
    paths: Map<String, Value>,
    definitions: Map<String, Value>,
}

impl Excerpt {
    /// Takes the part of a server's `document` that describes `group` in `version`.
    #[must_use]
    pub fn of(document: &Value, group: &str, version: &str) -> Self {
        let mut reader = Reader { document, group, referenced: Vec::new() };
        let mut part = Self::default();
        let prefix = format!("/apis/{group}/{version}/");
        for (path, item) in entries(&document["paths"]) {
            if path.starts_with(&prefix) {
                part.paths.insert(path.clone(), reader.path(item));
            }
        }

        while let Some(name) = reader.referenced.pop() {
            if !part.definitions.contains_key(name) {
                part.definitions.insert(name.into(), reader.schema(&document["definitions"][name]));
            }
        }
        part
    }

    /// Adds the part to the cluster's `document`. A definition that exists there stays as it is.
    pub fn add_to(&self, document: &mut Value) {
        for (path, item) in &self.paths {
            document["paths"][path] = item.clone();
        }
        for (name, schema) in &self.definitions {
            if document["definitions"][name].is_null() {
                document["definitions"][name] = schema.clone();
            }
        }
    }
}

struct Reader<'a> {
    document: &'a Value,
    group: &'a str,
    /// The names of definitions that are still to be read.
    referenced: Vec<&'a str>,
}

impl<'a> Reader<'a> {
    fn path(&mut self, item: &'a Value) -> Value {
        let mut path = json!({"parameters": self.parameters(&item["parameters"])});
        for (method, operation) in entries(item) {
            if OPERATIONS.contains(&method.as_str()) {
                path[method] = self.operation(operation);
            }
        }
        path
    }

    fn operation(&mut self, old: &'a Value) -> Value {
        let mut new = texts(old, &["description", "operationId", "x-kubernetes-action"]);
        for field in ["consumes", "produces", "schemes", "tags"] {
            copy_list(old, &mut new, field, Value::is_string);
        }
        if old[KINDS]["group"] == self.group {
            new[KINDS] = texts(&old[KINDS], &["group", "version", "kind"]);
        }
        new["parameters"] = self.parameters(&old["parameters"]);
        new["responses"] = entries(&old["responses"])
            .map(|(code, response)| (code.clone(), self.with_schema(response, &["description"])))
            .collect();
        new
    }

    /// Replaces references to shared parameters, which the cluster's document does not have. They
    /// lose their descriptions, so that a small document cannot expand to a large one.
    fn parameters(&mut self, list: &'a Value) -> Value {
        let document = self.document;
        let parameter = |old: &'a Value| {
            let shared = old["$ref"].as_str().and_then(|name| name.strip_prefix("#/parameters/"));
            let Some(shared) = shared.map(|name| &document["parameters"][name]) else {
                let mut new = self.with_schema(old, &["name", "in", "type", "description"]);
                new["required"] = (old["required"] == true).into();
                return new;
            };
            let short = |field: &str| shared[field].as_str().filter(|text| text.len() <= 64);
            let mut new = json!({
                "name": short("name").unwrap_or_default(), "in": short("in").unwrap_or("query"),
                "required": shared["required"] == true,
            });
            match short("type") {
                Some(name) => new["type"] = name.into(),
                None => new["schema"] = json!({}),
            }
            new
        };
        list.as_array().into_iter().flatten().map(parameter).collect()
    }

    fn with_schema(&mut self, old: &'a Value, fields: &[&str]) -> Value {
        let mut new = texts(old, fields);
        if old["schema"].is_object() {
            new["schema"] = self.schema(&old["schema"]);
        }
        new
    }

    /// The recursion is as deep as the JSON, which its parser limits.
    fn schema(&mut self, old: &'a Value) -> Value {
        let extensions = entries(old).map(|(name, _)| name.as_str());
        let mut fields: Vec<&str> = extensions.filter(|name| name.starts_with("x-")).collect();
        fields.retain(|name| *name != KINDS);
        fields.extend(["description", "format"]);
        let mut new = texts(old, &fields);
        copy_list(old, &mut new, "x-kubernetes-list-map-keys", Value::is_string);
        copy_list(old, &mut new, KINDS, |kind| {
            kind["group"] == self.group && kind["version"].is_string() && kind["kind"].is_string()
        });

        let name = old["$ref"].as_str().and_then(|name| name.strip_prefix(DEFINITION_PREFIX));
        if let Some(name) = name.filter(|name| self.document["definitions"][name].is_object()) {
            self.referenced.push(name);
            new["$ref"] = old["$ref"].clone();
            return new;
        }
        match old["type"].as_str() {
            Some("string" | "number" | "integer" | "boolean") => {
                copy_list(old, &mut new, "enum", Value::is_string);
            }
            Some("array") => new["items"] = self.schema(&old["items"]),
            Some("object") | None if old["properties"].is_object() => {
                copy_list(old, &mut new, "required", Value::is_string);
                new["properties"] = entries(&old["properties"])
                    .map(|(name, schema)| (name.clone(), self.schema(schema)))
                    .collect();
            }
            Some("object") if old["additionalProperties"].is_object() => {
                new["additionalProperties"] = self.schema(&old["additionalProperties"]);
            }
            Some("object") => {}
            _ => return new,
        }
        new["type"] = old["type"].as_str().unwrap_or("object").into();
        new
    }
}

fn entries(value: &Value) -> impl Iterator<Item = (&String, &Value)> {
    value.as_object().into_iter().flatten()
}

/// Returns an object with those `fields` of `old` that are strings.
fn texts(old: &Value, fields: &[&str]) -> Value {
    fields.iter().filter_map(|field| Some((*field, old[field].as_str()?))).collect()
}

/// Copies the valid items of the list `field`, if it has any.
fn copy_list(old: &Value, new: &mut Value, field: &str, is_valid: impl Fn(&Value) -> bool) {
    let items = old[field].as_array().into_iter().flatten();
    let valid: Vec<Value> = items.filter(|item| is_valid(item)).cloned().collect();
    if !valid.is_empty() {
        new[field] = valid.into();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_server_adds_only_valid_schemas_of_its_own_group() {
        let kind = |group: &str| json!({"group": group, "version": "v1", "kind": "Boat"});
        let returns =
            |name: &str| json!({"200": {"schema": {"$ref": format!("#/definitions/{name}")}}});
        let theirs = json!({
            "paths": {
                "/apis/a.dev/v1/boats": {
                    "parameters": [{"$ref": "#/parameters/p"}],
                    "get": {"responses": returns("Boat")},
                },
                "/api/v1/pods": {"get": {"responses": returns("Unused")}},
            },
            "parameters": {"p": {"name": "pretty", "in": "query", "type": "string"}},
            "definitions": {
                "Boat": {KINDS: [kind("a.dev"), kind("")], "properties": {
                    "again": {"$ref": "#/definitions/Boat"},
                    "dangling": {"$ref": "#/definitions/Missing"},
                    "list": {"type": "array"},
                    "metadata": {"$ref": "#/definitions/Meta"},
                    "odd": {"type": ["a", "b"], "description": 7},
                }},
                "Meta": {"type": "string"},
                "Unused": {"type": "string"},
            },
        });
        let mut ours = json!({"paths": {}, "definitions": {"Meta": {"type": "object"}}});
        Excerpt::of(&theirs, "a.dev", "v1").add_to(&mut ours);

        let boat = json!({KINDS: [kind("a.dev")], "type": "object", "properties": {
            "again": {"$ref": "#/definitions/Boat"},
            "dangling": {},
            "list": {"type": "array", "items": {}},
            "metadata": {"$ref": "#/definitions/Meta"},
            "odd": {},
        }});
        assert_eq!(ours["definitions"], json!({"Boat": boat, "Meta": {"type": "object"}}));
        let path = json!({
            "parameters": [{"name": "pretty", "in": "query", "type": "string", "required": false}],
            "get": {"parameters": [], "responses": returns("Boat")},
        });
        assert_eq!(ours["paths"], json!({"/apis/a.dev/v1/boats": path}));
    }
}
