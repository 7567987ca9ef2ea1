//! Validates one version of a CRD: schema, subresources, printer columns and selectable fields.
use crate::schema::structural::lint;
use crate::unstructured::{items, text};
use crate::validation::errors::FieldErrors;
use serde_json::Value;
use std::collections::BTreeSet;

/// The maximum length of a deprecation warning.
const WARNING_BYTES_MAX: usize = 256;
/// The maximum number of selectable fields in a version.
const SELECTABLE_MAX: u64 = 8;
const COLUMN_TYPES: [&str; 5] = ["boolean", "date", "integer", "number", "string"];
const COLUMN_FORMATS: [&str; 8] =
    ["byte", "date", "date-time", "double", "float", "int32", "int64", "password"];

pub(crate) fn validate(version: &Value, path: &str, errors: &mut FieldErrors) {
    validate_deprecation(version, path, errors);
    let schema = &version["schema"]["openAPIV3Schema"];
    if !schema.is_null() {
        let status = !version["subresources"]["status"].is_null();
        lint(schema, status, &format!("{path}.schema.openAPIV3Schema"), errors);
    }
    validate_scale(
        &version["subresources"]["scale"],
        &format!("{path}.subresources.scale"),
        errors,
    );
    for (index, column) in items(version, "additionalPrinterColumns").iter().enumerate() {
        validate_column(column, &format!("{path}.additionalPrinterColumns[{index}]"), errors);
    }
    validate_selectable_fields(version, &format!("{path}.selectableFields"), errors);
}

fn validate_deprecation(version: &Value, path: &str, errors: &mut FieldErrors) {
    let Some(warning) = version["deprecationWarning"].as_str() else { return };
    let mut wrong =
        |detail: &str| errors.invalid_text(format!("{path}.deprecationWarning"), warning, detail);
    if version["deprecated"] != true {
        return wrong("can only be set for deprecated versions");
    }
    if warning.len() > WARNING_BYTES_MAX {
        wrong("must be <= 256 characters long");
    }
    if warning.is_empty() {
        wrong("must not be an empty string");
    }
    if let Some((at, _)) = warning.char_indices().find(|(_, one)| one.is_control()) {
        let detail =
            "must only contain printable UTF-8 characters; non-printable character found at index";
        wrong(&format!("{detail} {at}"));
    }
}

fn validate_scale(scale: &Value, path: &str, errors: &mut FieldErrors) {
    if scale.is_null() {
        return;
    }
    for (field, below) in [("specReplicasPath", ".spec"), ("statusReplicasPath", ".status")] {
        let at = format!("{path}.{field}");
        let json_path = text(scale, field);
        if json_path.is_empty() {
            errors.required(at, "");
        } else if validate_simple_json_path(json_path, &at, errors)
            && !json_path.starts_with(&format!("{below}."))
        {
            errors.invalid_text(at, json_path, &format!("should be a json path under {below}"));
        }
    }
    let at = format!("{path}.labelSelectorPath");
    let json_path = text(scale, "labelSelectorPath");
    if !json_path.is_empty()
        && validate_simple_json_path(json_path, &at, errors)
        && !json_path.starts_with(".spec.")
        && !json_path.starts_with(".status.")
    {
        errors.invalid_text(at, json_path, "should be a json path under either .spec or .status");
    }
}

fn validate_simple_json_path(path: &str, at: &str, errors: &mut FieldErrors) -> bool {
    if !path.starts_with('.') {
        errors.invalid_text(at, path, "must be a simple json path starting with .");
    }
    path.starts_with('.')
}

fn validate_column(column: &Value, path: &str, errors: &mut FieldErrors) {
    if text(column, "name").is_empty() {
        errors.required(format!("{path}.name"), "");
    }
    let kind = text(column, "type");
    let one_of = format!("must be one of {}", COLUMN_TYPES.join(","));
    if kind.is_empty() {
        errors.required(format!("{path}.type"), &one_of);
    } else if !COLUMN_TYPES.contains(&kind) {
        errors.invalid_text(format!("{path}.type"), kind, &one_of);
    }
    let format = text(column, "format");
    if !format.is_empty() && !COLUMN_FORMATS.contains(&format) {
        let detail = format!("must be one of {}", COLUMN_FORMATS.join(","));
        errors.invalid_text(format!("{path}.format"), format, &detail);
    }
    let json_path = text(column, "jsonPath");
    if json_path.is_empty() {
        errors.required(format!("{path}.JSONPath"), "");
    } else {
        validate_simple_json_path(json_path, &format!("{path}.JSONPath"), errors);
    }
}

fn validate_selectable_fields(version: &Value, path: &str, errors: &mut FieldErrors) {
    let mut seen = BTreeSet::new();
    for (index, field) in items(version, "selectableFields").iter().enumerate() {
        let field_path = format!("{path}[{index}].jsonPath");
        let json_path = text(field, "jsonPath");
        if json_path.is_empty() {
            errors.required(field_path, "");
            continue;
        }
        let found = json_path.strip_prefix('.').and_then(|names| {
            let schema = Some(&version["schema"]["openAPIV3Schema"]);
            names.split('.').fold(schema, |schema, name| schema?.get("properties")?.get(name))
        });
        let Some(found) = found else {
            errors.invalid_text(
                field_path,
                json_path,
                "is an invalid path: does not refer to a valid field",
            );
            continue;
        };
        if json_path == ".metadata" || json_path.starts_with(".metadata.") {
            errors.invalid_text(
                field_path.as_str(),
                json_path,
                "must not point to fields in metadata",
            );
        }
        if !matches!(text(found, "type"), "string" | "boolean" | "integer") {
            let detail = "must point to a field of type string, boolean or integer. Enum string \
                fields and strings with formats are \
                       allowed.";
            errors.invalid_text(field_path.as_str(), json_path, detail);
        }
        if !seen.insert(json_path) {
            errors.duplicate(field_path, &json_path.into());
        }
    }
    if seen.len() as u64 > SELECTABLE_MAX {
        errors.too_many(path, seen.len() as u64, SELECTABLE_MAX);
    }
}
