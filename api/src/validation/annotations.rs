//! Validates the annotations that restrict something.
//!
//! An annotation is only text, so a mistake in it would otherwise lift the restriction in silence.
//! Each kind lists its rules in `Strategy::annotations`. A rule refuses a value that Rutter cannot
//! read, or the whole annotation if Rutter cannot apply it. `docs/reference/differences.md` has the
//! list for users.
use crate::validation::checks::entries;
use crate::validation::errors::FieldErrors;
use serde_json::Value;

/// The rule for one annotation.
pub struct AnnotationRule {
    /// The name of the annotation. If it ends with a slash, it is the prefix of many names.
    pub name: &'static str,
    /// Returns what is wrong with a value and what to do instead, or `None` for a valid value.
    pub problem: fn(&str) -> Option<String>,
    /// Whether Kubernetes lacks this rule.
    pub is_own: bool,
}

impl AnnotationRule {
    fn applies_to(&self, name: &str) -> bool {
        name == self.name || self.name.ends_with('/') && name.starts_with(self.name)
    }
}

/// Applies `rules` to the annotations in the metadata `new` that the metadata `old` does not have.
/// `path` is the path of the metadata in an error.
pub(crate) fn validate(
    rules: &[AnnotationRule],
    old: &Value,
    new: &Value,
    path: &str,
    errors: &mut FieldErrors,
) {
    for (name, value) in entries(new, "annotations") {
        let Some(rule) = rules.iter().find(|rule| rule.applies_to(name)) else { continue };
        if old["annotations"][name] == *value || rule.is_own && !errors.has_own_rules() {
            continue;
        }
        if let Some(problem) = (rule.problem)(value.as_str().unwrap_or_default()) {
            errors.invalid(format!("{path}.annotations[{name}]"), value, &problem);
        }
    }
}
