//! Helpers for validation: reading JSON fields, common checks, and Go's formatting of values in
//! errors.
use crate::status::{Cause, CauseReason};
use crate::unstructured::{items, text};
use crate::validation::errors::FieldErrors;
use crate::validation::names;
use serde_json::Value;

pub(crate) const IMMUTABLE: &str = "field is immutable";
const PORT_RANGE: &str = "must be between 1 and 65535, inclusive";

/// Iterates over a map field, which may be missing.
pub(crate) fn entries<'a>(
    value: &'a Value,
    field: &str,
) -> impl Iterator<Item = (&'a str, &'a Value)> {
    value[field].as_object().into_iter().flatten().map(|(name, value)| (name.as_str(), value))
}

/// Returns an integer field, or 0 if it is missing.
pub(crate) fn number(value: &Value, field: &str) -> i64 {
    value[field].as_i64().unwrap_or(0)
}

/// Reports an invalid value once for each message.
pub(crate) fn invalid_each(
    field: &str,
    value: &str,
    details: Vec<String>,
    errors: &mut FieldErrors,
) {
    for detail in details {
        errors.invalid_text(field, value, &detail);
    }
}

/// Like `FieldErrors::invalid`, for a value that is already formatted.
pub(crate) fn invalid_formatted(field: &str, shown: &str, detail: &str, errors: &mut FieldErrors) {
    let message = format!("Invalid value: {shown}: {detail}");
    errors.causes.push(Cause {
        reason: CauseReason::FieldValueInvalid,
        message,
        field: field.into(),
    });
}

/// Like `FieldErrors::duplicate`, for a value that is already formatted.
pub(crate) fn duplicate_formatted(field: &str, shown: &str, errors: &mut FieldErrors) {
    let message = format!("Duplicate value: {shown}");
    errors.causes.push(Cause {
        reason: CauseReason::FieldValueDuplicate,
        message,
        field: field.into(),
    });
}

/// Checks that `value` is in `known`. The error lists the supported values in the given order.
pub(crate) fn one_of(field: &str, value: &str, known: &[&str], errors: &mut FieldErrors) {
    if !known.contains(&value) {
        let known: Vec<String> = known.iter().map(|known| format!("{known:?}")).collect();
        let message =
            format!("Unsupported value: {value:?}: supported values: {}", known.join(", "));
        errors.causes.push(Cause {
            reason: CauseReason::FieldValueNotSupported,
            message,
            field: field.into(),
        });
    }
}

/// Checks that none of the named fields is negative.
pub(crate) fn not_negative(value: &Value, path: &str, names: &[&str], errors: &mut FieldErrors) {
    for name in names.iter().filter(|name| number(value, name) < 0) {
        errors.invalid(child_path(path, name), &value[*name], "must be greater than or equal to 0");
    }
}

/// Reports an error if the value changed.
pub(crate) fn immutable(old: &Value, new: &Value, path: &str, errors: &mut FieldErrors) {
    if old != new {
        errors.invalid(path, new, IMMUTABLE);
    }
}

/// `map[string]string{"a":"b"}`.
pub(crate) fn go_map(map: &Value) -> String {
    match map.as_object() {
        None => "map[string]string(nil)".into(),
        Some(map) => {
            let pairs = map
                .iter()
                .map(|(key, value)| format!("{key:?}:{:?}", value.as_str().unwrap_or_default()));
            format!("map[string]string{{{}}}", pairs.collect::<Vec<_>>().join(", "))
        }
    }
}

fn go_texts(list: &Value) -> String {
    match list.as_array() {
        None => "[]string(nil)".into(),
        Some(list) => {
            let texts = list.iter().map(|text| format!("{:?}", text.as_str().unwrap_or_default()));
            format!("[]string{{{}}}", texts.collect::<Vec<_>>().join(", "))
        }
    }
}

/// `v1.LabelSelector{MatchLabels:…, MatchExpressions:…}`.
pub(crate) fn go_selector(selector: &Value) -> String {
    if selector.is_null() {
        return "null".into();
    }
    let expressions = match selector["matchExpressions"].as_array() {
        None => "[]v1.LabelSelectorRequirement(nil)".into(),
        Some(list) => {
            let one = |item: &Value| {
                let key = text(item, "key");
                let operator = text(item, "operator");
                let values = go_texts(&item["values"]);
                format!(
                    "v1.LabelSelectorRequirement{{Key:{key:?}, Operator:{operator:?}, \
                     Values:{values}}}"
                )
            };
            let list: Vec<String> = list.iter().map(one).collect();
            format!("[]v1.LabelSelectorRequirement{{{}}}", list.join(", "))
        }
    };
    let labels = go_map(&selector["matchLabels"]);
    format!("v1.LabelSelector{{MatchLabels:{labels}, MatchExpressions:{expressions}}}")
}

/// Appends a field name to a path, which is empty at the root.
pub(crate) fn child_path(path: &str, field: &str) -> String {
    if path.is_empty() { field.to_owned() } else { [path, ".", field].concat() }
}

/// Returns a required string field, and reports an error if it is missing.
pub(crate) fn require_text<'a>(
    value: &'a Value,
    field: &str,
    path: &str,
    errors: &mut FieldErrors,
) -> &'a str {
    let found = text(value, field);
    if found.is_empty() {
        errors.required(child_path(path, field), "");
    }
    found
}

/// Validates an optional enum field. Decoding has removed an empty string that means unset.
pub(crate) fn optional_one_of(
    value: &Value,
    field: &str,
    path: &str,
    known: &[&str],
    errors: &mut FieldErrors,
) {
    if let Some(found) = value[field].as_str() {
        one_of(&child_path(path, field), found, known, errors);
    }
}

/// Validates an optional name.
pub(crate) fn optional_name(
    value: &Value,
    field: &str,
    path: &str,
    check: impl Fn(&str) -> Vec<String>,
    errors: &mut FieldErrors,
) {
    if let Some(found) = value[field].as_str() {
        invalid_each(&child_path(path, field), found, check(found), errors);
    }
}

/// Like `optional_name`, for a field in which an empty string has a meaning.
pub(crate) fn name_or_empty(
    value: &Value,
    field: &str,
    path: &str,
    check: impl Fn(&str) -> Vec<String>,
    errors: &mut FieldErrors,
) {
    if value[field] != "" {
        optional_name(value, field, path, check, errors);
    }
}

/// Validates a required name.
pub(crate) fn require_name(
    value: &Value,
    field: &str,
    path: &str,
    check: impl Fn(&str) -> Vec<String>,
    errors: &mut FieldErrors,
) {
    let found = require_text(value, field, path, errors);
    if !found.is_empty() {
        invalid_each(&child_path(path, field), found, check(found), errors);
    }
}

/// Returns the strings in a list field.
pub(crate) fn texts<'a>(value: &'a Value, field: &str) -> Vec<&'a str> {
    items(value, field).iter().map(|item| item.as_str().unwrap_or_default()).collect()
}

/// Checks that a port is between 1 and 65535.
pub(crate) fn validate_port_number(
    value: &Value,
    path: impl Into<String>,
    errors: &mut FieldErrors,
) {
    let number = value.as_i64().unwrap_or(0);
    if !(1..=65_535).contains(&number) {
        errors.invalid(path, &number.into(), PORT_RANGE);
    }
}

/// Reports an invalid field without showing its value.
pub(crate) fn invalid_without_value(field: &str, detail: &str, errors: &mut FieldErrors) {
    let message = format!("Invalid value: {detail}");
    errors.causes.push(Cause {
        reason: CauseReason::FieldValueInvalid,
        message,
        field: field.into(),
    });
}

/// Validates the name of a storage or device driver.
pub(crate) fn validate_driver_name(name: &str, path: &str, errors: &mut FieldErrors) {
    if name.is_empty() {
        errors.required(path, "");
        return;
    }
    if name.len() > 63 {
        errors.too_long(path, 63);
    }
    let lower = name.to_lowercase();
    invalid_each(path, name, names::subdomain(&lower), errors);
}
