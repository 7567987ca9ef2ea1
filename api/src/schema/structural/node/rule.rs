//! One rule of `x-kubernetes-validations` (upstream: `ValidationRule`).
use cel::{CompileError, Effort, Program};
use serde_json::Value;
use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock};

/// The fields of a rule. A missing string is empty.
#[derive(Clone, Debug)]
pub struct ValidationRule {
    pub expression: Arc<Expression>,
    pub message: Box<str>,
    pub message_expression: Option<Arc<Expression>>,
    pub reason: Option<Box<str>>,
    pub field_path: Box<str>,
    pub optional_old_self: Option<bool>,
}

/// An expression that is compiled when an object first reaches it.
#[derive(Debug)]
pub struct Expression {
    pub source: Box<str>,
    program: OnceLock<Result<Program, CompileError>>,
}

/// The expressions of a schema by their text. Generated schemas repeat most of them.
#[derive(Default)]
pub(super) struct Expressions(BTreeMap<Box<str>, Arc<Expression>>);

impl Expression {
    /// Whether [`Expression::program`] has nothing left to do.
    pub(crate) fn is_compiled(&self) -> bool {
        self.program.get().is_some()
    }

    /// The program, or `None` if `effort` does not allow compiling it.
    pub(crate) fn program(&self, effort: &Effort) -> Option<&Result<Program, CompileError>> {
        // The cost is not known in advance, because a short pattern may have a large automaton.
        if !self.is_compiled() && !effort.allows(cel::limits::EXPRESSION_COST_MAX) {
            return None;
        }
        let compile =
            || crate::expressions::environment(&["self", "oldSelf"]).compile(&self.source);
        Some(self.program.get_or_init(compile))
    }
}

impl Expressions {
    /// Reads the rules of one schema.
    pub(super) fn read_rules(&mut self, schema: &Value) -> Vec<ValidationRule> {
        let rules = schema["x-kubernetes-validations"].as_array().into_iter().flatten();
        rules.map(|rule| self.read_rule(rule)).collect()
    }

    fn read_rule(&mut self, rule: &Value) -> ValidationRule {
        let text = |name: &str| rule[name].as_str().unwrap_or_default();
        let message_expression = Some(text("messageExpression")).filter(|text| !text.is_empty());
        ValidationRule {
            expression: self.get(text("rule")),
            message: text("message").into(),
            message_expression: message_expression.map(|source| self.get(source)),
            reason: rule["reason"].as_str().map(Into::into),
            field_path: text("fieldPath").into(),
            optional_old_self: rule["optionalOldSelf"].as_bool(),
        }
    }

    fn get(&mut self, source: &str) -> Arc<Expression> {
        let new = || Arc::new(Expression { source: source.into(), program: OnceLock::new() });
        self.0.entry(source.into()).or_insert_with(new).clone()
    }
}
