//! The expressions of match conditions and policies, and the variables that they can read
//! (Kubernetes: `admission/plugin/cel`).
use crate::admission::attributes::Attributes;
use crate::admission::authorizer::{self, Authorize, Check};
use crate::expressions;
use crate::kinds::registry::KindRegistry;
use cel::limits::INLINE_COST_MAX;
use cel::{Bindings, CompileError, Effort, Environment, Error, Program};
use model::object::reader::ObjectReader;
use serde_json::Value;
use std::sync::OnceLock;

/// What an evaluation may read besides its request. If `effort` is exhausted afterwards, the result
/// is void.
#[derive(Clone, Copy)]
pub struct EvaluationContext<'a> {
    pub cluster: &'a dyn ObjectReader,
    pub kinds: &'a KindRegistry,
    pub authorize: &'a Authorize<'a>,
    pub effort: &'a Effort,
}

pub(crate) const NAMESPACE_OBJECT: &str = "namespaceObject";

/// The environment of the expressions in `owner`, which is a webhook or the spec of a policy.
pub(crate) fn environment(owner: &Value) -> Environment {
    environment_with(owner, &["authorizer", "authorizer.requestResource"])
        .with_library(&authorizer::LIBRARY)
}

/// The environment of a `messageExpression`, which has no `authorizer`.
pub(crate) fn message_environment(owner: &Value) -> Environment {
    environment_with(owner, &[])
}

fn environment_with(owner: &Value, more: &[&'static str]) -> Environment {
    let params: &[_] = if owner["paramKind"].is_object() { &["params"] } else { &[] };
    let always: &[_] = &["object", "oldObject", "request", NAMESPACE_OBJECT];
    expressions::environment(&[always, params, more].concat())
}

/// The values of variables that are the same for all expressions of a webhook or a policy.
pub(crate) struct RequestVariables<'a> {
    pub attributes: &'a Attributes,
    pub context: EvaluationContext<'a>,
    request: Value,
}

impl<'a> RequestVariables<'a> {
    pub(crate) fn new(attributes: &'a Attributes, context: EvaluationContext<'a>) -> Self {
        Self { attributes, context, request: attributes.request() }
    }

    /// As in Kubernetes' match conditions, `namespaceObject` is null.
    pub(crate) fn bindings<'b>(&'b self, object: &'b Value, params: &'b Value) -> Bindings<'b> {
        let authorizer = Check::new(self.context.authorize, &self.attributes.user);
        Bindings::default()
            .with("object", cel::Value::from_json(object))
            .with("oldObject", cel::Value::from_json(&self.attributes.old_object))
            .with("request", cel::Value::from_json(&self.request))
            .with("params", cel::Value::from_json(params))
            .with(NAMESPACE_OBJECT, cel::Value::Null)
            .with("authorizer.requestResource", cel::Value::opaque(authorizer.of(&self.request)))
            .with("authorizer", cel::Value::opaque(authorizer))
    }
}

/// A stored expression. It may not compile, because another version may have accepted it.
#[derive(Debug)]
pub(crate) struct StoredExpression {
    pub source: String,
    pub program: Result<Program, CompileError>,
}

/// Why an expression has no result, in Kubernetes' words.
#[derive(Debug)]
pub(crate) struct ExpressionFailure {
    pub message: String,
    /// No further expression can run.
    pub is_budget_spent: bool,
}

impl StoredExpression {
    pub(crate) fn new(environment: &Environment, source: &str) -> Self {
        Self { source: source.to_owned(), program: environment.compile(source) }
    }

    /// Calls `evaluate` with the program.
    pub(crate) fn run<T>(
        &self,
        evaluate: impl FnOnce(&Program) -> Result<T, Error>,
    ) -> Result<T, ExpressionFailure> {
        let failure = |message| ExpressionFailure { message, is_budget_spent: false };
        let program = self.program.as_ref();
        let program = program
            .map_err(|error| failure(format!("compilation error: compilation failed: {error}")))?;
        evaluate(program).map_err(|error| match error {
            Error::BudgetSpent => {
                ExpressionFailure { message: error.to_string(), is_budget_spent: true }
            }
            _ => failure(format!("expression '{}' resulted in error: {error}", self.source)),
        })
    }
}

/// Returns the content of `cell`. Compiling it is too much work for an inline effort.
///
/// # Errors
/// If that exhausts `effort`.
pub(crate) fn compiled<'a, T>(
    cell: &'a OnceLock<T>,
    effort: &Effort,
    compile: impl FnOnce() -> T,
) -> Result<&'a T, String> {
    if cell.get().is_none() && !effort.allows(INLINE_COST_MAX) {
        return Err(Error::BudgetSpent.to_string());
    }
    Ok(cell.get_or_init(compile))
}
