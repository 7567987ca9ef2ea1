//! The values of an evaluation's variables (upstream: `interpreter.Activation`).
use crate::error::Error;
use crate::program::Program;
use crate::value::Value;
use std::cell::{Cell, OnceCell};
use std::collections::BTreeMap;

/// The values of variables. A declared variable without a value fails when it is read.
///
/// Use the same bindings for all expressions that share `variables`, because they keep the results.
#[derive(Default)]
pub struct Bindings<'a> {
    values: Vec<(&'static str, Value<'a>)>,
    pub(crate) lazy: BTreeMap<&'a str, LazyVariable<'a>>,
    /// The cost of the memory that the results of `lazy` keep.
    pub(crate) retained: Cell<u64>,
}

pub(crate) struct LazyVariable<'a> {
    pub(crate) program: &'a Program,
    pub(crate) result: OnceCell<Result<Value<'a>, Error>>,
}

impl<'a> Bindings<'a> {
    /// Sets or replaces a variable. The name may have dots, as `authorizer.requestResource` has.
    #[must_use]
    pub fn with(mut self, name: &'static str, value: Value<'a>) -> Self {
        self.values.retain(|(known, _)| *known != name);
        self.values.push((name, value));
        self
    }

    /// Sets the programs of `variables.NAME`. Each runs when an expression first reads it, at most
    /// once, and is charged to that expression's budget.
    #[must_use]
    pub fn with_lazy_variables(
        mut self,
        variables: impl IntoIterator<Item = (&'a str, &'a Program)>,
    ) -> Self {
        let lazy = |(name, program)| (name, LazyVariable { program, result: OnceCell::new() });
        self.lazy = variables.into_iter().map(lazy).collect();
        self
    }

    pub(crate) fn get(&self, name: &str) -> Result<Value<'a>, Error> {
        let found = self.values.iter().find(|(known, _)| *known == name);
        let missing = || Error::failed(format!("no such attribute(s): {name}"));
        found.map(|(_, value)| value.clone()).ok_or_else(missing)
    }
}
