//! A compiled expression.
use crate::tree::Node;

/// A compiled expression. It is `Send` and `Sync`.
#[derive(Debug)]
pub struct Program {
    pub(crate) root: Node,
    pub(crate) variables: Vec<&'static str>,
    pub(crate) compile_cost: u64,
}

impl Program {
    /// Whether the expression names this variable of its environment.
    #[must_use]
    pub fn uses(&self, variable: &str) -> bool {
        self.variables.contains(&variable)
    }

    /// The work of compiling the expression, in the units of [`crate::limits`].
    #[must_use]
    pub fn compile_cost(&self) -> u64 {
        self.compile_cost
    }
}
