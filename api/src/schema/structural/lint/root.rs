//! Checks the keywords at the root of a schema.
use crate::validation::errors::FieldErrors;
use serde_json::Value;

/// The keywords allowed at the root if the version has a status subresource, with their Go names
/// for the error message.
const ALLOWED: [(&str, &str); 22] = [
    ("description", "Description"),
    ("type", "Type"),
    ("format", "Format"),
    ("title", "Title"),
    ("maximum", "Maximum"),
    ("exclusiveMaximum", "ExclusiveMaximum"),
    ("minimum", "Minimum"),
    ("exclusiveMinimum", "ExclusiveMinimum"),
    ("maxLength", "MaxLength"),
    ("minLength", "MinLength"),
    ("pattern", "Pattern"),
    ("maxItems", "MaxItems"),
    ("minItems", "MinItems"),
    ("uniqueItems", "UniqueItems"),
    ("multipleOf", "MultipleOf"),
    ("required", "Required"),
    ("items", "Items"),
    ("properties", "Properties"),
    ("externalDocs", "ExternalDocs"),
    ("example", "Example"),
    ("x-kubernetes-preserve-unknown-fields", "XPreserveUnknownFields"),
    ("x-kubernetes-validations", "XValidations"),
];

pub(super) fn check(schema: &Value, status: bool, path: &str, errors: &mut FieldErrors) {
    if status {
        with_status(schema, path, errors);
    }
    if schema["nullable"] == true {
        errors.forbidden(format!("{path}.nullable"), "nullable cannot be true at the root");
    }
}

fn with_status(schema: &Value, path: &str, errors: &mut FieldErrors) {
    let kind = schema["type"].as_str().unwrap_or_default();
    if !kind.is_empty() && kind != "object" {
        let detail = "only \"object\" is allowed as the type at the root of the schema if the \
            status subresource is enabled";
        errors.invalid_text(format!("{path}.type"), kind, detail);
    }
    let is_set = |value: &Value| !matches!(value, Value::Null | Value::Bool(false));
    let foreign = |name: &String| ALLOWED.iter().all(|(known, _)| known != name);
    if schema.as_object().into_iter().flatten().any(|(name, value)| is_set(value) && foreign(name))
    {
        let known: Vec<&str> = ALLOWED.iter().map(|(_, name)| *name).collect();
        let detail = format!(
            "only [{}] fields are allowed at the root of the schema if the status subresource is \
             enabled",
            known.join(" ")
        );
        errors.invalid(path, schema, &detail);
    }
}
