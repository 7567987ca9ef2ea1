//! The structural schema of a CustomResourceDefinition (apiextensions.k8s.io/v1). It is parsed
//! at its first use, then used to prune, default and validate objects.
mod all_of;
mod cel_schema;
pub mod cel_types;
mod check;
mod default;
mod embedded;
pub(crate) mod format;
mod lint;
pub mod node;
mod prune;
mod rules;

pub use lint::lint;
pub(crate) use lint::rules::RuleLinter;

use crate::validation::errors::FieldErrors;
use bytes::Bytes;
use model::object::raw;
use node::SchemaNode;
use serde_json::Value;
use std::sync::OnceLock;

/// The schema of one version of a custom kind. Until its first use, it only shares the bytes of
/// its definition.
#[derive(Debug)]
pub struct Structural {
    definition: Bytes,
    /// The index in `spec.versions`.
    version: usize,
    /// The parsed schema, and whether it has a pattern.
    root: OnceLock<(SchemaNode, bool)>,
    digest: OnceLock<blake3::Hash>,
}

impl Structural {
    /// The schema of `spec.versions[version]` in the compact JSON of a definition.
    #[must_use]
    pub fn new(definition: Bytes, version: usize) -> Self {
        Self { definition, version, root: OnceLock::new(), digest: OnceLock::new() }
    }

    /// Decodes `openAPIV3Schema` as it was written.
    #[must_use]
    pub fn source(&self) -> Value {
        self.json().and_then(model::json::value).unwrap_or_default()
    }

    /// The hash of `openAPIV3Schema`.
    pub(crate) fn digest(&self) -> &blake3::Hash {
        self.digest.get_or_init(|| blake3::hash(self.json().unwrap_or_default()))
    }

    fn json(&self) -> Option<&[u8]> {
        let versions = raw::get(&self.definition, &["spec", "versions"])?;
        raw::get(raw::items(versions).nth(self.version)?, &["schema", "openAPIV3Schema"])
    }

    /// The schema of the object itself.
    #[must_use]
    pub fn root(&self) -> &SchemaNode {
        &self.parsed().0
    }

    /// Whether any string must match a pattern.
    pub(crate) fn has_patterns(&self) -> bool {
        self.parsed().1
    }

    fn parsed(&self) -> &(SchemaNode, bool) {
        self.root.get_or_init(|| node::read_accepted(&self.source()))
    }

    /// Removes unknown fields and returns their paths. Also normalizes numbers as Go does.
    pub fn prune(&self, value: &mut Value) -> Vec<String> {
        let mut pruned = Vec::new();
        prune::normalize_numbers(value);
        prune::root(self.root(), value, &mut pruned);
        pruned
    }

    /// Fills in the schema's `default`s.
    pub fn default(&self, value: &mut Value) {
        default::root(self.root(), value);
    }

    /// Validates `value`. Parts that are unchanged from `old` are skipped (validation ratcheting,
    /// KEP-4008).
    pub fn check(&self, value: &Value, old: Option<&Value>, errors: &mut FieldErrors) {
        check::validate(self.root(), value, old, "", errors);
    }

    /// As `check`, for a write of the subresource `status`.
    pub fn check_status(&self, value: &Value, old: &Value, errors: &mut FieldErrors) {
        check::validate_status(self.root(), value, old, errors);
    }

    /// Evaluates the rules of `x-kubernetes-validations`, unless `errors` show that `value` lacks
    /// the schema's structure. Returns a warning for each failed rule of an unchanged part.
    pub fn check_rules(
        &self,
        value: &Value,
        old: Option<&Value>,
        effort: &cel::Effort,
        errors: &mut FieldErrors,
    ) -> Vec<String> {
        rules::check(self.root(), value, old, effort, errors)
    }

    /// Returns the embedded resources in `value`, with their paths.
    #[must_use]
    pub fn embedded<'v>(&self, value: &'v Value) -> Vec<(String, &'v Value)> {
        let mut found = Vec::new();
        embedded::find(self.root(), value, "", &mut found);
        found
    }
}

#[cfg(test)]
mod tests;
