//! Checks and compiles the rules of `x-kubernetes-validations` in a definition.
use crate::schema::structural::cel_schema;
use crate::schema::structural::check::ERRORS_MAX;
use crate::schema::structural::node::rule::{Expression, ValidationRule};
use crate::schema::structural::node::{self, AdditionalProperties, SchemaNode, Unique};
use crate::validation::errors::FieldErrors;
use cel::limits::{COMPILE_COST_MAX, EXPRESSION_COST_MAX};
use cel::{Effort, Program};
use serde_json::{Value, json};

const REASONS: [&str; 4] =
    ["FieldValueDuplicate", "FieldValueForbidden", "FieldValueInvalid", "FieldValueRequired"];

/// Checks the rules of all versions of one definition, which share a limit for compiling.
pub struct RuleLinter<'l> {
    effort: &'l Effort,
    errors: &'l mut FieldErrors,
    compile_cost: u64,
}

impl<'l> RuleLinter<'l> {
    pub fn new(effort: &'l Effort, errors: &'l mut FieldErrors) -> Self {
        Self { effort, errors, compile_cost: 0 }
    }

    /// Checks the otherwise valid schema at `path`.
    pub fn check(&mut self, schema: &Value, path: &str) {
        if has_rules(schema) && self.effort.allows(EXPRESSION_COST_MAX) {
            self.check_node(&node::read(schema, path, &mut FieldErrors::default()), path, None);
        }
    }

    /// `unkeyed` is the path of the outermost list whose items have no old value.
    fn check_node(&mut self, node: &SchemaNode, path: &str, unkeyed: Option<&str>) {
        if !node.has_rules {
            return;
        }
        for (name, inner) in &node.properties {
            self.check_node(inner, &format!("{path}.properties[{name}]"), unkeyed);
        }
        if let AdditionalProperties::Of(inner) = &node.additional {
            self.check_node(inner, &format!("{path}.additionalProperties"), unkeyed);
        }
        if let Some(inner) = &node.items {
            let here = (!matches!(node.unique, Unique::Keys(_))).then_some(path);
            self.check_node(inner, &format!("{path}.items"), unkeyed.or(here));
        }

        for (at, rule) in node.limits.rules.iter().enumerate() {
            let before = self.errors.causes.len();
            if before >= ERRORS_MAX || self.compile_cost > COMPILE_COST_MAX {
                return;
            }
            let path = format!("{path}.x-kubernetes-validations[{at}]");
            check_fields(node, rule, &path, self.errors);
            if self.errors.causes.len() == before {
                self.check_expressions(node, rule, &path, unkeyed);
            }
        }
    }

    fn check_expressions(
        &mut self,
        node: &SchemaNode,
        rule: &ValidationRule,
        path: &str,
        unkeyed: Option<&str>,
    ) {
        let at = format!("{path}.rule");
        let program = self.compile(node, &rule.expression);
        if let Err(error) = &program {
            self.report(rule, &at, &format!("compilation failed: {error}"));
        }
        let message = rule.message_expression.as_ref();
        if let Some(Err(error)) = message.map(|expression| self.compile(node, expression)) {
            let detail = format!("messageExpression compilation failed: {error}");
            self.report(rule, &format!("{path}.messageExpression"), &detail);
        }
        if self.compile_cost > COMPILE_COST_MAX {
            let detail = "the rules of this definition are too large to compile: shorten them or \
                their regular expressions";
            self.errors.forbidden(&at, detail);
        }

        match (
            program.is_ok_and(|program| program.uses("oldSelf")),
            unkeyed,
            rule.optional_old_self,
        ) {
            (true, Some(list), _) => {
                let detail = "oldSelf cannot be used on the uncorrelatable portion of the schema";
                self.errors.invalid_text(
                    at,
                    &rule.expression.source,
                    &format!("{detail} within {list}"),
                );
            }
            (false, _, Some(value)) => {
                let detail = "may not be set if oldSelf is not used in rule";
                self.errors.invalid(format!("{path}.optionalOldSelf"), &value.into(), detail);
            }
            _ => {}
        }
    }

    fn compile<'e>(
        &mut self,
        node: &SchemaNode,
        expression: &'e Expression,
    ) -> Result<&'e Program, String> {
        let is_new = !expression.is_compiled();
        // An exhausted effort voids all errors.
        let compiled = expression.program(self.effort).ok_or_else(String::new)?;
        if is_new {
            // An expression that failed may have cost as much as a large one.
            let cost = compiled.as_ref().map_or(EXPRESSION_COST_MAX / 10, Program::compile_cost);
            self.compile_cost += cost;
        }

        let program = compiled.as_ref().map_err(ToString::to_string)?;
        program.check_fields(&expression.source, node).map_err(|error| error.to_string())?;
        Ok(program)
    }

    /// Shows the rule as Kubernetes shows its Go struct.
    fn report(&mut self, rule: &ValidationRule, path: &str, detail: &str) {
        let message_expression = rule.message_expression.as_ref().map(|message| &message.source);
        let shown = format!(
            "Invalid value: {{\"Rule\":{},\"Message\":{},\"MessageExpression\":{},\"Reason\":{},\
             \"FieldPath\":{},\"OptionalOldSelf\":{}}}",
            json!(rule.expression.source),
            json!(rule.message),
            json!(message_expression.map_or("", |source| source)),
            json!(rule.reason),
            json!(rule.field_path),
            json!(rule.optional_old_self),
        );
        self.errors.add("FieldValueInvalid", &shown, path, detail);
    }
}

fn has_rules(schema: &Value) -> bool {
    let mut properties = schema["properties"].as_object().into_iter().flatten();
    schema.is_object()
        && (schema["x-kubernetes-validations"].is_array()
            || properties.any(|(_, inner)| has_rules(inner))
            || has_rules(&schema["items"])
            || has_rules(&schema["additionalProperties"]))
}

/// Checks the fields of a rule that are no expressions.
fn check_fields(node: &SchemaNode, rule: &ValidationRule, path: &str, errors: &mut FieldErrors) {
    let at = |field: &str| format!("{path}.{field}");
    let has_lines = |text: &str| text.contains(['\n', '\r']);
    let is_blank = |text: &str| !text.is_empty() && text.trim().is_empty();
    let source = rule.expression.source.trim();
    let message = rule.message.trim();
    if source.is_empty() {
        errors.required(at("rule"), "rule is not specified");
    } else if is_blank(&rule.message) {
        errors.invalid_text(at("message"), &rule.message, "must be non-empty if specified");
    } else if has_lines(message) {
        errors.invalid_text(at("message"), &rule.message, "must not contain line breaks");
    } else if has_lines(source) && message.is_empty() {
        errors.required(at("message"), "message must be specified if rule contains line breaks");
    }

    if rule.message_expression.as_ref().is_some_and(|message| is_blank(&message.source)) {
        errors
            .required(at("messageExpression"), "messageExpression must be non-empty if specified");
    }
    if let Some(reason) = rule.reason.as_deref().filter(|reason| !REASONS.contains(reason)) {
        errors.unsupported(at("reason"), &reason.into(), &REASONS);
    }
    for (is_wrong, detail) in [
        (is_blank(&rule.field_path), "must be non-empty if specified"),
        (has_lines(&rule.field_path), "must not contain line breaks"),
        (cel_schema::field_path(node, &rule.field_path).is_none(), "must be a valid path"),
    ] {
        if is_wrong {
            errors.invalid_text(at("fieldPath"), &rule.field_path, detail);
        }
    }
}
