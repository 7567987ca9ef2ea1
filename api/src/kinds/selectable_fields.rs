//! The fields of a built-in kind that field selectors may name. Their values are stored in the
//! facet. `metadata.name` and `metadata.namespace` are not among them: selectors read those from
//! the key.
use model::object::Object;
use model::object::fields::Fields;
use serde_json::{Value, json};
use std::borrow::Cow;

/// The JSON of `spec.selector`, for kinds whose selectors are compared with each changed pod.
pub const SELECTOR: SelectableField =
    SelectableField::computed("spec.selector", |object| object["spec"]["selector"].to_string());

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

    /// Returns the value for a stored object. If an earlier version wrote the object, the facet
    /// lacks the field, and it is computed from the top-level part that begins its path. So this
    /// suits only fields that are never empty and depend on that part alone.
    #[must_use]
    pub fn of<'a>(&self, object: &'a Object) -> Cow<'a, str> {
        if let Some(value) = object.facet.field(self.path) {
            return value.into();
        }
        let part = self.path.split('.').next().unwrap_or_default();
        let mut value = json!({});
        value[part] = object.value_at(&[part]);
        self.read(&value).into()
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

/// Returns path and value of each field that is not empty, sorted by path.
pub(crate) fn values<'a>(
    fields: impl IntoIterator<Item = &'a SelectableField>,
    object: &Value,
) -> Fields {
    let values = fields.into_iter().map(|field| (field.path, field.read(object)));
    let mut values: Vec<_> = values.filter(|(_, value)| !value.is_empty()).collect();
    values.sort_unstable();
    values.into_iter().collect()
}

/// Formats a scalar, or returns `missing` for any other value.
pub(crate) fn scalar_or(value: &Value, missing: &str) -> String {
    match value {
        Value::String(text) => text.clone(),
        Value::Bool(_) | Value::Number(_) => value.to_string(),
        _ => missing.into(),
    }
}
