//! The structural schema of a CustomResourceDefinition (apiextensions.k8s.io/v1). It is parsed
//! once, then used to prune, default and validate objects.
mod all_of;
mod check;
mod default;
mod embedded;
mod format;
mod lint;
pub mod node;
mod prune;

pub use lint::lint;

use crate::validation::errors::FieldErrors;
use node::SchemaNode;
use serde_json::Value;

/// The schema of one version of a custom kind.
#[derive(Clone, Debug, Default)]
pub struct Structural {
    /// `openAPIV3Schema` as it was written.
    pub source: Value,
    root: SchemaNode,
}

impl Structural {
    /// Parses `openAPIV3Schema`, and reports errors under `path`.
    #[must_use]
    pub fn read(source: &Value, path: &str, errors: &mut FieldErrors) -> Self {
        Self { root: node::read(source, path, errors), source: source.clone() }
    }

    /// The schema of the object itself.
    #[must_use]
    pub fn root(&self) -> &SchemaNode {
        &self.root
    }

    /// Removes unknown fields and returns their paths. Also normalizes numbers as Go does.
    pub fn prune(&self, value: &mut Value) -> Vec<String> {
        let mut pruned = Vec::new();
        prune::normalize_numbers(value);
        prune::root(&self.root, value, &mut pruned);
        pruned
    }

    /// Fills in the schema's `default`s.
    pub fn default(&self, value: &mut Value) {
        default::root(&self.root, value);
    }

    /// Validates `value`. Parts that are unchanged from `old` are skipped (validation ratcheting,
    /// KEP-4008).
    pub fn check(&self, value: &Value, old: Option<&Value>, errors: &mut FieldErrors) {
        check::root(&self.root, value, old, errors);
    }

    /// Returns the embedded resources in `value`, with their paths.
    #[must_use]
    pub fn embedded<'v>(&self, value: &'v Value) -> Vec<(String, &'v Value)> {
        let mut found = Vec::new();
        embedded::find(&self.root, value, "", &mut found);
        found
    }
}

#[cfg(test)]
mod tests;
