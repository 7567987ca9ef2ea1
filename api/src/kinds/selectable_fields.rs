//! The fields of a built-in kind that field selectors may name. Their values are stored in the
//! facet. `metadata.name` and `metadata.namespace` are not among them: selectors read those from
//! the key.
use serde_json::Value;

pub struct SelectableField {
    /// The name in a selector, such as `spec.nodeName`.
    pub path: &'static str,
    compute: Option<fn(&Value) -> String>,
}

impl SelectableField {
    /// The scalar at `path`. A missing value is the empty string.
    pub(crate) const fn at(path: &'static str) -> Self {
        Self { path, compute: None }
    }

    /// A field that has a default, or whose value is not stored at `path`.
    pub(crate) const fn computed(path: &'static str, compute: fn(&Value) -> String) -> Self {
        Self { path, compute: Some(compute) }
    }

    fn read(&self, object: &Value) -> String {
        match self.compute {
            Some(compute) => compute(object),
            None => {
                scalar_or(self.path.split('.').fold(object, |parent, field| &parent[field]), "")
            }
        }
    }
}

/// Returns path and value of each field that is not empty.
pub(crate) fn values<'a>(
    fields: impl IntoIterator<Item = &'a SelectableField>,
    object: &Value,
) -> Vec<(Box<str>, Box<str>)> {
    let values = fields.into_iter().map(|field| (field.path, field.read(object)));
    values
        .filter(|(_, value)| !value.is_empty())
        .map(|(path, value)| (path.into(), value.into()))
        .collect()
}

/// Formats a scalar, or returns `missing` for any other value.
pub(crate) fn scalar_or(value: &Value, missing: &str) -> String {
    match value {
        Value::String(text) => text.clone(),
        Value::Bool(_) | Value::Number(_) => value.to_string(),
        _ => missing.into(),
    }
}
