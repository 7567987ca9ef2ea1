//! Labels, annotations and label selectors, wherever they stand. It selects nothing.
use super::checks::{all, go_selector, invalid_shown, items, members, text};
use crate::selector::LabelSelector;
use crate::validation::invalid::FieldErrors;
use crate::validation::names;
use serde_json::Value;

/// Bytes of all annotations of one object, keys and values.
const ANNOTATIONS_BYTES_MAX: usize = 256 * 1024;

/// The labels in member `member` of `value`.
pub(crate) fn labels(value: &Value, member: &str, path: &str, problems: &mut FieldErrors) {
    for (key, value) in members(value, member) {
        all(path, key, names::qualified(key), problems);
        let value = value.as_str().unwrap_or_default();
        all(path, value, names::label_value(value), problems);
    }
}

pub(crate) fn annotations(value: &Value, path: &str, problems: &mut FieldErrors) {
    let mut bytes = 0;
    for (key, value) in members(value, "annotations") {
        all(path, key, names::qualified(&key.to_lowercase()), problems);
        bytes += key.len() + value.as_str().unwrap_or_default().len();
    }
    if bytes > ANNOTATIONS_BYTES_MAX {
        problems.too_long(path, ANNOTATIONS_BYTES_MAX);
    }
}

/// A LabelSelector object.
pub(crate) fn selector(selector: &Value, path: &str, problems: &mut FieldErrors) {
    labels(selector, "matchLabels", &format!("{path}.matchLabels"), problems);
    for (at, expression) in items(selector, "matchExpressions").iter().enumerate() {
        let path = format!("{path}.matchExpressions[{at}]");
        let (key, values) = (text(expression, "key"), items(expression, "values"));
        match text(expression, "operator") {
            "In" | "NotIn" if values.is_empty() => {
                problems.required(format!("{path}.values"), "must be specified when `operator` is 'In' or 'NotIn'");
            }
            "Exists" | "DoesNotExist" if !values.is_empty() => {
                let why = "may not be specified when `operator` is 'Exists' or 'DoesNotExist'";
                problems.forbidden(format!("{path}.values"), why);
            }
            "In" | "NotIn" | "Exists" | "DoesNotExist" => {}
            other => problems.invalid_text(format!("{path}.operator"), other, "not a valid selector operator"),
        }
        all(&format!("{path}.key"), key, names::qualified(key), problems);
        for (at, value) in values.iter().enumerate() {
            let value = value.as_str().unwrap_or_default();
            all(&format!("{path}.values[{at}]"), value, names::label_value(value), problems);
        }
    }
}

/// The selector of a workload: there, not empty, and understood. `of`: what it is for, in words. Gives it to match with.
pub(crate) fn required(spec: &Value, of: &str, problems: &mut FieldErrors) -> Option<LabelSelector> {
    let (own, path) = (&spec["selector"], "spec.selector");
    if own.is_null() {
        problems.required(path, "");
        return LabelSelector::of(own).ok();
    }
    selector(own, path, problems);
    if items(own, "matchExpressions").is_empty() && members(own, "matchLabels").next().is_none() {
        invalid_shown(path, &go_selector(own), &format!("empty selector is invalid for {of}"), problems);
        return None;
    }
    let read = LabelSelector::of(own);
    if read.is_err() {
        invalid_shown(path, &go_selector(own), "invalid label selector", problems);
    }
    read.ok()
}
