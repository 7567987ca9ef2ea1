//! The errors of compilation and evaluation, with the messages of cel-go and Kubernetes.
use crate::limits::MESSAGE_BYTES_MAX;

/// Why an expression does not compile, such as `ERROR: <input>:1:5: Syntax error: ...`. Callers put
/// `compilation failed: ` before it.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct CompileError(pub(crate) String);

/// Why an evaluation has no result.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    /// The expression cost more than [`crate::limits::EXPRESSION_COST_MAX`].
    #[error("operation cancelled: actual cost limit exceeded")]
    CostLimit,
    /// The [`crate::Budget`] or its [`crate::Effort`] is spent.
    #[error(
        "validation failed due to running out of cost budget, no further validation rules will be \
         run"
    )]
    BudgetSpent,
    /// An operator or function got arguments of the wrong types.
    #[error("no such overload")]
    NoSuchOverload,
    /// Any other error, such as `no such key: replicas`.
    #[error("{0}")]
    Failed(Box<str>),
}

impl CompileError {
    /// An error at a byte of `source`.
    pub(crate) fn at(source: &str, offset: usize, message: &str) -> Self {
        let before = source.get(..offset).unwrap_or_default();
        let column = before.rsplit('\n').next().unwrap_or_default().chars().count() + 1;
        Self::in_line(source, before.matches('\n').count() + 1, column, message)
    }

    /// `line` and `column` start at 1.
    pub(crate) fn in_line(source: &str, line: usize, column: usize, message: &str) -> Self {
        let mut text = format!("ERROR: <input>:{line}:{column}: {}", shorten(message.into()));
        let snippet = source.lines().nth(line.saturating_sub(1));
        if let Some(snippet) = snippet.filter(|snippet| snippet.len() <= MESSAGE_BYTES_MAX) {
            text += &format!("\n | {snippet}\n | {:.>column$}", "^");
        }
        Self(text)
    }
}

impl Error {
    /// An [`Error::Failed`]. A long message is cut off.
    #[must_use]
    pub fn failed(message: impl Into<String>) -> Self {
        Self::Failed(shorten(message.into()).into())
    }

    /// Whether the evaluation was stopped. Operators such as `||` cannot hide these errors.
    #[must_use]
    pub fn is_cost(&self) -> bool {
        matches!(self, Self::CostLimit | Self::BudgetSpent)
    }
}

fn shorten(mut message: String) -> String {
    let end = (0..=MESSAGE_BYTES_MAX).rev().find(|end| message.is_char_boundary(*end));
    message.truncate(end.unwrap_or_default());
    message
}
