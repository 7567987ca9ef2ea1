//! Formatting that the table columns of several kinds share. A missing value gives a placeholder,
//! never an error.
use crate::format::age;
use crate::unstructured::elements;
use model::revision::Millis;
use serde_json::Value;

/// A cell shows at most this many items of a long list, as in Kubernetes.
const SHOWN_MAX: usize = 3;

/// Formats the time that has passed since a timestamp.
pub fn since(stamp: &Value, now: Millis) -> String {
    stamp
        .as_str()
        .and_then(Millis::parse)
        .map_or_else(|| "<unknown>".into(), |then| age::since(then, now))
}

pub(crate) fn scalar(value: &Value) -> Option<String> {
    match value {
        Value::String(text) if text.is_empty() => None,
        Value::String(text) => Some(text.clone()),
        Value::Number(_) | Value::Bool(_) => Some(value.to_string()),
        _ => None,
    }
}

pub(crate) fn join(items: impl Iterator<Item = impl Into<String>>, none: &str) -> String {
    let items: Vec<String> = items.map(Into::into).collect();
    if items.is_empty() { none.into() } else { items.join(",") }
}

pub(crate) fn join_truncated(items: impl Iterator<Item = String>, none: &str) -> String {
    let items: Vec<String> = items.collect();
    if items.len() > SHOWN_MAX {
        return format!("{} + {} more...", items[..SHOWN_MAX].join(","), items.len() - SHOWN_MAX);
    }
    join(items.into_iter(), none)
}

pub(crate) fn pairs(map: &Value) -> String {
    let fields = map.as_object().into_iter().flatten();
    join(
        fields.map(|(key, value)| format!("{key}={}", scalar(value).unwrap_or_default())),
        "<none>",
    )
}

/// Formats a LabelSelector in the syntax of `--selector`.
pub(crate) fn selector(selector: &Value) -> String {
    let labels = selector["matchLabels"].as_object().into_iter().flatten();
    let mut parts: Vec<String> =
        labels.map(|(key, value)| format!("{key}={}", scalar(value).unwrap_or_default())).collect();
    for expression in elements(&selector["matchExpressions"]) {
        let key = scalar(&expression["key"]).unwrap_or_default();
        let values = join(elements(&expression["values"]).iter().filter_map(scalar), "");
        parts.push(match expression["operator"].as_str() {
            Some("In") => format!("{key} in ({values})"),
            Some("NotIn") => format!("{key} notin ({values})"),
            Some("Exists") => key,
            _ => format!("!{key}"),
        });
    }
    join(parts.into_iter(), "<none>")
}

/// Formats a scalar, or returns `missing` if it is absent or empty.
pub(crate) fn text_or(value: &Value, missing: &str) -> String {
    scalar(value).unwrap_or_else(|| missing.into())
}

/// Formats a boolean. An absent one is `false`.
pub(crate) fn flag(value: &Value) -> String {
    (*value == true).to_string()
}

/// Counts the items of a list or the entries of a map.
pub(crate) fn count(value: &Value) -> i64 {
    let count = value.as_object().map_or_else(|| elements(value).len(), serde_json::Map::len);
    i64::try_from(count).unwrap_or(i64::MAX)
}

/// Joins one field of each item with commas.
pub(crate) fn join_field(items: &Value, field: &str) -> String {
    join(elements(items).iter().filter_map(|item| scalar(&item[field])), "")
}

/// Formats an object reference as `Kind/name`.
pub(crate) fn reference(reference: &Value) -> String {
    format!("{}/{}", text_or(&reference["kind"], ""), text_or(&reference["name"], ""))
}
