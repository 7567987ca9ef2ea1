//! Checks and compiles the rules of `x-kubernetes-validations` in a definition.
use crate::schema::structural::cel_schema;
use crate::schema::structural::cel_types::{self, REQUEST_BYTES};
use crate::schema::structural::check::ERRORS_MAX;
use crate::schema::structural::node::rule::{Expression, ValidationRule};
use crate::schema::structural::node::{self, AdditionalProperties, SchemaNode, Unique};
use crate::status::CauseReason;
use crate::validation::errors::{FieldErrors, RULES_TOO_LARGE};
use cel::limits::{COMPILE_COST_MAX, EXPRESSION_COST_MAX, RULE_ESTIMATE_MAX, SCHEMA_ESTIMATE_MAX};
use cel::{Checked, Declarations, Declared, Effort, Program, Type};
use serde_json::{Value, json};

const REASONS: [&str; 4] =
    ["FieldValueDuplicate", "FieldValueForbidden", "FieldValueInvalid", "FieldValueRequired"];

/// Checks the rules of all versions of one definition, which share a limit for compiling.
pub struct RuleLinter<'l> {
    effort: &'l Effort,
    errors: &'l mut FieldErrors,
    compile_cost: u64,
    /// The estimated cost of the current schema, and the paths that add most to it.
    total_estimate: u64,
    costliest: Vec<(u64, String)>,
}

/// What the enclosing schemas say about a value.
#[derive(Clone, Copy)]
struct Position<'a> {
    declared: Option<&'a Declared>,
    /// How often an object can have the value; `None` below a list or map without a bound.
    occurrences: Option<u64>,
    /// The path of the outermost list whose items have no old value.
    unkeyed: Option<&'a str>,
}

impl Position<'_> {
    fn element(self, bound: Option<u64>) -> Self {
        let declared = self.declared.and_then(|declared| declared.element.as_deref());
        let occurrences = self.occurrences.zip(bound).map(|(outer, own)| outer.saturating_mul(own));
        Self { declared, occurrences, ..self }
    }
}

impl<'l> RuleLinter<'l> {
    pub fn new(effort: &'l Effort, errors: &'l mut FieldErrors) -> Self {
        Self { effort, errors, compile_cost: 0, total_estimate: 0, costliest: Vec::new() }
    }

    /// Checks the otherwise valid schema at `path`.
    pub fn check(&mut self, schema: &Value, path: &str) {
        if !has_rules(schema) || !self.effort.allows(EXPRESSION_COST_MAX) {
            return;
        }
        let root =
            SchemaNode { embedded: true, ..node::read(schema, path, &mut FieldErrors::default()) };
        let declared = cel_types::declare(&root);
        self.check_node(
            &root,
            path,
            Position { declared: declared.as_ref(), occurrences: Some(1), unkeyed: None },
        );

        let total = std::mem::take(&mut self.total_estimate);
        let costliest = std::mem::take(&mut self.costliest);
        if total > SCHEMA_ESTIMATE_MAX {
            for (_, rule) in costliest {
                let detail = "contributed to estimated rule cost total exceeding cost limit for \
                    entire OpenAPIv3 schema";
                self.errors.forbidden(rule, detail);
            }
            let subject =
                "x-kubernetes-validations estimated rule cost total for entire OpenAPIv3 schema";
            self.errors.forbidden(path, &too_costly(subject, total, SCHEMA_ESTIMATE_MAX));
        }
    }

    fn check_node(&mut self, node: &SchemaNode, path: &str, position: Position<'_>) {
        if !node.has_rules {
            return;
        }
        let own = position.declared.is_none().then(|| cel_types::declare(node)).flatten();
        let position = Position { declared: position.declared.or(own.as_ref()), ..position };
        for (name, inner) in &node.properties {
            let declared = position.declared.and_then(|declared| declared.field(name));
            self.check_node(
                inner,
                &format!("{path}.properties[{name}]"),
                Position { declared, ..position },
            );
        }
        if let AdditionalProperties::Of(inner) = &node.additional {
            let value = position.element(node.limits.property_count.1);
            self.check_node(inner, &format!("{path}.additionalProperties"), value);
        }
        if let Some(inner) = &node.items {
            let here = (!matches!(node.unique, Unique::Keys(_))).then_some(path);
            let item = Position {
                unkeyed: position.unkeyed.or(here),
                ..position.element(node.limits.items.1)
            };
            self.check_node(inner, &format!("{path}.items"), item);
        }

        for (at, rule) in node.limits.rules.iter().enumerate() {
            let before = self.errors.causes.len();
            if before >= ERRORS_MAX || self.compile_cost > COMPILE_COST_MAX {
                return;
            }
            let path = format!("{path}.x-kubernetes-validations[{at}]");
            check_fields(node, rule, &path, self.errors);
            if self.errors.causes.len() == before {
                self.check_expressions(rule, &path, position);
            }
        }
    }

    fn check_expressions(&mut self, rule: &ValidationRule, path: &str, position: Position<'_>) {
        let at = format!("{path}.rule");
        let Some(declared) = position.declared else {
            return self.report(rule, &at, "a value without a type cannot have a rule");
        };
        let own = declared.r#type.clone();
        let old = if rule.optional_old_self == Some(true) {
            Type::optional(own.clone())
        } else {
            own.clone()
        };
        let variables = [("self".into(), own), ("oldSelf".into(), old)].into();
        let declarations = Declarations { variables, bounds: Some(declared.clone()) };

        let program = self.compile(&declarations, &rule.expression);
        match &program {
            Err(error) => self.report(rule, &at, &format!("compilation failed: {error}")),
            Ok((_, checked)) if !checked.r#type.is(&Type::BOOL) => {
                self.report(rule, &at, "cel expression must evaluate to a bool")
            }
            Ok((_, checked)) => {
                let occurrences =
                    position.occurrences.unwrap_or(REQUEST_BYTES / (declared.bytes_min + 1));
                self.add_estimate(path, "rule", checked.cost_max.saturating_mul(occurrences));
                self.check_message(rule, path, &declarations);
            }
        }
        if self.compile_cost > COMPILE_COST_MAX {
            self.errors.forbidden(&at, RULES_TOO_LARGE);
        }

        match (
            program.is_ok_and(|(program, _)| program.uses("oldSelf")),
            position.unkeyed,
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

    fn check_message(&mut self, rule: &ValidationRule, path: &str, declarations: &Declarations) {
        let Some(message) = &rule.message_expression else { return };
        let detail = match self.compile(declarations, message) {
            Ok((_, checked)) if checked.r#type.is(&Type::STRING) => {
                return self.add_estimate(path, "messageExpression", checked.cost_max);
            }
            Ok(_) => "messageExpression must evaluate to a string".into(),
            Err(error) => format!("messageExpression compilation failed: {error}"),
        };
        self.report(rule, &format!("{path}.messageExpression"), &detail);
    }

    fn add_estimate(&mut self, rule: &str, field: &str, cost: u64) {
        let path = format!("{rule}.{field}");
        if cost > RULE_ESTIMATE_MAX {
            let subject = format!("estimated {field} cost");
            self.errors.forbidden(&path, &too_costly(&subject, cost, RULE_ESTIMATE_MAX));
        }
        self.total_estimate = self.total_estimate.saturating_add(cost);
        if cost >= SCHEMA_ESTIMATE_MAX / 100 {
            self.costliest.push((cost, path));
            self.costliest.sort_by_key(|(cost, _)| std::cmp::Reverse(*cost));
            self.costliest.truncate(4);
        }
    }

    fn compile<'e>(
        &mut self,
        declarations: &Declarations,
        expression: &'e Expression,
    ) -> Result<(&'e Program, Checked), String> {
        let is_new = !expression.is_compiled();
        // An exhausted effort voids all errors.
        let compiled = expression.program(self.effort).ok_or_else(String::new)?;
        if is_new {
            // An expression that failed may have cost as much as a large one.
            let cost = compiled.as_ref().map_or(EXPRESSION_COST_MAX / 10, Program::compile_cost);
            self.compile_cost += cost;
        }

        let program = compiled.as_ref().map_err(ToString::to_string)?;
        let checked = program.check(&expression.source, declarations);
        Ok((program, checked.map_err(|error| error.to_string())?))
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
        self.errors.add(CauseReason::FieldValueInvalid, &shown, path, detail);
    }
}

fn too_costly(subject: &str, cost: u64, limit: u64) -> String {
    let factor = match cost as f64 / limit as f64 {
        factor if factor > 100.0 => "more than 100".into(),
        factor if factor < 1.5 => format!("{factor:.6}"),
        factor => format!("{factor:.1}"),
    };
    format!(
        "{subject} exceeds budget by factor of {factor}x (try simplifying the rule, or adding \
         maxItems, maxProperties, and maxLength where arrays, maps, and strings are declared)"
    )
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
