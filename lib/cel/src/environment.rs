//! The variables, functions and types that an expression may name (upstream: `cel.Env`).
use crate::function::Library;
use crate::library;
use std::collections::BTreeSet;

/// What an expression may name. Any other name is a compile error. It is cheap to build.
#[derive(Clone, Debug)]
pub struct Environment {
    pub(crate) variables: Vec<&'static str>,
    pub(crate) lazy_variables: BTreeSet<String>,
    pub(crate) libraries: Vec<&'static Library>,
    pub(crate) has_mutation_types: bool,
}

impl Environment {
    /// An environment with `variables` and the libraries of this crate. `api::expressions` adds the
    /// libraries that need `api`.
    #[must_use]
    pub fn new(variables: &[&'static str]) -> Self {
        Self {
            variables: variables.to_vec(),
            lazy_variables: BTreeSet::new(),
            libraries: library::ALL.to_vec(),
            has_mutation_types: false,
        }
    }

    #[must_use]
    pub fn with_library(mut self, library: &'static Library) -> Self {
        self.libraries.push(library);
        self
    }

    /// Allows `Object{...}`, `Object.spec{...}`, `JSONPatch{...}` and `jsonpatch.escapeKey`.
    #[must_use]
    pub fn with_mutation_types(mut self) -> Self {
        self.has_mutation_types = true;
        self.with_library(&library::JSON_PATCH)
    }

    /// Allows `variables.NAME` in the expressions that are compiled from now on.
    /// [`crate::Bindings::with_lazy_variables`] gives the programs.
    pub fn declare_lazy_variable(&mut self, name: &str) {
        self.lazy_variables.insert(name.to_owned());
    }
}
