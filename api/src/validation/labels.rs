//! Validates labels, annotations and label selectors.
use crate::selector::LabelSelector;
use crate::unstructured::{items, text};
use crate::validation::checks::{entries, go_selector, invalid_each, invalid_formatted};
use crate::validation::errors::FieldErrors;
use crate::validation::names;
use serde_json::Value;

/// Bytes of all annotations of one object, keys and values.
const ANNOTATIONS_BYTES_MAX: usize = 256 * 1024;

/// Validates the label map in a field of `value`.
pub(crate) fn validate(value: &Value, field: &str, path: &str, errors: &mut FieldErrors) {
    for (key, value) in entries(value, field) {
        invalid_each(path, key, names::qualified(key), errors);
        let value = value.as_str().unwrap_or_default();
        invalid_each(path, value, names::label_value(value), errors);
    }
}

pub(crate) fn validate_annotations(value: &Value, path: &str, errors: &mut FieldErrors) {
    let mut bytes = 0;
    for (key, value) in entries(value, "annotations") {
        invalid_each(path, key, names::qualified(&key.to_lowercase()), errors);
        bytes += key.len() + value.as_str().unwrap_or_default().len();
    }
    if bytes > ANNOTATIONS_BYTES_MAX {
        errors.too_long(path, ANNOTATIONS_BYTES_MAX);
    }
}

/// Validates a LabelSelector object.
pub(crate) fn validate_selector(selector: &Value, path: &str, errors: &mut FieldErrors) {
    validate(selector, "matchLabels", &format!("{path}.matchLabels"), errors);
    for (index, expression) in items(selector, "matchExpressions").iter().enumerate() {
        let path = format!("{path}.matchExpressions[{index}]");
        let key = text(expression, "key");
        let values = items(expression, "values");
        match text(expression, "operator") {
            "In" | "NotIn" if values.is_empty() => {
                errors.required(
                    format!("{path}.values"),
                    "must be specified when `operator` is 'In' or 'NotIn'",
                );
            }
            "Exists" | "DoesNotExist" if !values.is_empty() => {
                let detail = "may not be specified when `operator` is 'Exists' or 'DoesNotExist'";
                errors.forbidden(format!("{path}.values"), detail);
            }
            "In" | "NotIn" | "Exists" | "DoesNotExist" => {}
            other => errors.invalid_text(
                format!("{path}.operator"),
                other,
                "not a valid selector operator",
            ),
        }
        invalid_each(&format!("{path}.key"), key, names::qualified(key), errors);
        for (index, value) in values.iter().enumerate() {
            let value = value.as_str().unwrap_or_default();
            invalid_each(
                &format!("{path}.values[{index}]"),
                value,
                names::label_value(value),
                errors,
            );
        }
    }
}

/// Validates a workload's selector, which must not be empty, and returns it parsed. `of` names the
/// kind in errors.
pub(crate) fn validate_workload_selector(
    spec: &Value,
    of: &str,
    errors: &mut FieldErrors,
) -> Option<LabelSelector> {
    let label_selector = &spec["selector"];
    let path = "spec.selector";
    if label_selector.is_null() {
        errors.required(path, "");
        return LabelSelector::of(label_selector).ok();
    }
    validate_selector(label_selector, path, errors);
    if items(label_selector, "matchExpressions").is_empty()
        && entries(label_selector, "matchLabels").next().is_none()
    {
        invalid_formatted(
            path,
            &go_selector(label_selector),
            &format!("empty selector is invalid for {of}"),
            errors,
        );
        return None;
    }
    let read = LabelSelector::of(label_selector);
    if read.is_err() {
        invalid_formatted(path, &go_selector(label_selector), "invalid label selector", errors);
    }
    read.ok()
}
