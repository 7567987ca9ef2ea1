//! Evaluates the rules of `x-kubernetes-validations` for an object (upstream: `schema/cel`). A
//! failed rule whose value has not changed gives only a warning (ratcheting, KEP-4008).
use super::cel_schema;
use super::check::{ERRORS_MAX, by_key, identity};
use super::node::SchemaNode;
use super::node::rule::ValidationRule;
use crate::status::CauseReason;
use crate::validation::errors::FieldErrors;
use cel::limits::OBJECT_COST_MAX;
use cel::{Bindings, Budget, Effort, Error};
use serde_json::Value;
use std::fmt;

/// The length of a rule's message.
const MESSAGE_BYTES_MAX: usize = 5 << 10;
/// Rules rely on a schema that holds in these respects.
const BLOCKING_REASONS: [CauseReason; 5] = [
    CauseReason::FieldValueNotSupported,
    CauseReason::FieldValueRequired,
    CauseReason::FieldValueTooLong,
    CauseReason::FieldValueTooMany,
    CauseReason::FieldValueTypeInvalid,
];

/// No further rule runs.
struct Stopped;

struct Checker<'c> {
    effort: &'c Effort,
    budget: Budget<'c>,
    errors: &'c mut FieldErrors,
    warnings: FieldErrors,
}

/// A value with its schema and its place in the object.
#[derive(Clone, Copy)]
struct Place<'p> {
    node: &'p SchemaNode,
    value: &'p Value,
    old: Option<&'p Value>,
    /// Whether this value, or one around it, equals its old value.
    is_unchanged: bool,
    parent: Option<(&'p Place<'p>, Step<'p>)>,
}

#[derive(Clone, Copy)]
enum Step<'s> {
    Field(&'s str),
    Key(&'s str),
    Index(usize),
}

/// Adds the errors of the rules to those of the schema, and returns the warnings.
pub(super) fn check(
    node: &SchemaNode,
    value: &Value,
    old: Option<&Value>,
    effort: &Effort,
    errors: &mut FieldErrors,
) -> Vec<String> {
    if !node.has_rules {
        return Vec::new();
    }
    if errors.causes.iter().any(|cause| BLOCKING_REASONS.contains(&cause.reason)) {
        let detail = "some validation rules were not checked because the object was invalid; \
            correct the existing errors to complete validation";
        errors.invalid("<nil>", &Value::Null, detail);
        return Vec::new();
    }

    let budget = Budget::new(OBJECT_COST_MAX, effort);
    let mut checker = Checker { effort, budget, errors, warnings: FieldErrors::default() };
    let root = Place { node, value, old, is_unchanged: old == Some(value), parent: None };
    // The errors or the effort say why it stopped.
    let (Ok(()) | Err(Stopped)) = checker.visit(&root);
    let warnings = checker.warnings.causes.into_iter();
    warnings.map(|cause| format!("{}: {}", cause.field, cause.message)).collect()
}

impl Checker<'_> {
    fn visit(&mut self, place: &Place<'_>) -> Result<(), Stopped> {
        if place.value.is_null() {
            return Ok(());
        }
        for rule in &place.node.limits.rules {
            self.run(rule, place)?;
            if self.errors.causes.len() >= ERRORS_MAX {
                return Err(Stopped);
            }
        }

        match (place.value, &place.node.items) {
            (Value::Object(fields), _) => {
                let is_map = place.node.properties.is_empty();
                for (name, value) in fields {
                    let node = cel_schema::field(place.node, name);
                    let Some(node) = node.filter(|node| node.has_rules) else { continue };
                    let step = if is_map { Step::Key(name) } else { Step::Field(name) };
                    let old = place.old.and_then(|old| old.get(name));
                    self.visit(&place.child(step, node, value, old))?;
                }
            }
            (Value::Array(items), Some(node)) if node.has_rules => {
                let before = by_key(place.node, place.old);
                for (at, item) in items.iter().enumerate() {
                    let key = (!before.is_empty()).then(|| identity(&place.node.unique, item));
                    let old = key.flatten().and_then(|key| before.get(&key.to_string()).copied());
                    self.visit(&place.child(Step::Index(at), node, item, old))?;
                }
            }
            _ => {}
        }
        Ok(())
    }

    fn run(&mut self, rule: &ValidationRule, place: &Place<'_>) -> Result<(), Stopped> {
        let program = match rule.expression.program(self.effort).ok_or(Stopped)? {
            Ok(program) => program,
            Err(error) => {
                self.report(place, &format!("rule compile error: compilation failed: {error}"));
                return Ok(());
            }
        };
        let is_transition = program.uses("oldSelf");
        let is_optional = rule.optional_old_self == Some(true);
        if is_transition && !is_optional && place.old.is_none() {
            // Even a rule that does not run counts, because there may be many for each item.
            let charged = self.budget.measure(|meter| meter.charge(1));
            return charged.or_else(|error| self.report_error(rule, place, &error));
        }

        let result = self.bind(place, is_transition, is_optional);
        match result.and_then(|bindings| program.evaluate(&bindings, &mut self.budget)) {
            Ok(cel::Value::Bool(true)) => Ok(()),
            Ok(_) => self.report_failure(rule, place, place.is_unchanged && !is_transition),
            Err(error) => self.report_error(rule, place, &error),
        }
    }

    fn bind<'p>(
        &mut self,
        place: &Place<'p>,
        needs_old: bool,
        is_optional: bool,
    ) -> Result<Bindings<'p>, Error> {
        self.budget.measure(|meter| {
            let mut convert = |json| cel::Value::with_schema(json, Some(place.node), meter);
            let bindings = Bindings::default().with("self", convert(place.value)?);
            let old = place.old.filter(|_| needs_old).map(convert).transpose()?;
            Ok(match old {
                _ if is_optional => bindings.with("oldSelf", cel::Value::optional(old)),
                Some(old) => bindings.with("oldSelf", old),
                None => bindings,
            })
        })
    }

    fn report_failure(
        &mut self,
        rule: &ValidationRule,
        place: &Place<'_>,
        is_ratcheted: bool,
    ) -> Result<(), Stopped> {
        if is_ratcheted && self.warnings.causes.len() >= ERRORS_MAX {
            return Ok(());
        }
        let message = match self.compute_message(rule, place)? {
            Some(message) => message,
            None if rule.message.is_empty() => format!("failed rule: {}", name(rule)),
            None => name(rule),
        };
        let below = cel_schema::field_path(place.node, &rule.field_path).unwrap_or_default();
        let path = match (place.parent, below.is_empty()) {
            (_, true) => place.to_string(),
            (None, false) => below,
            (Some(_), false) => format!("{place}.{below}"),
        };

        let errors = if is_ratcheted { &mut self.warnings } else { &mut *self.errors };
        let is_shown = !matches!(&*place.node.kind, "object" | "array");
        match rule.reason.as_deref() {
            Some("FieldValueForbidden") => errors.forbidden(path, &message),
            Some("FieldValueRequired") => errors.required(path, &message),
            Some("FieldValueDuplicate") if is_shown => errors.duplicate(path, place.value),
            Some("FieldValueDuplicate") => {
                errors.add(CauseReason::FieldValueDuplicate, "Duplicate value", path, "")
            }
            _ if is_shown => errors.invalid(path, place.value, &message),
            _ => errors.add(CauseReason::FieldValueInvalid, "Invalid value", path, &message),
        }
        Ok(())
    }

    /// The result of `messageExpression`, unless it fails or is no usable message.
    fn compute_message(
        &mut self,
        rule: &ValidationRule,
        place: &Place<'_>,
    ) -> Result<Option<String>, Stopped> {
        let Some(expression) = &rule.message_expression else { return Ok(None) };
        let Ok(program) = expression.program(self.effort).ok_or(Stopped)? else { return Ok(None) };
        // As in Kubernetes, `oldSelf` is never optional here.
        let bindings = self.bind(place, true, false);
        let detail = match bindings
            .and_then(|bound| program.evaluate_string(&bound, &mut self.budget))
        {
            Ok(message) => {
                let message = message.trim();
                let is_usable = (1..=MESSAGE_BYTES_MAX).contains(&message.len());
                return Ok((is_usable && !message.contains('\n')).then(|| message.to_owned()));
            }
            Err(Error::BudgetSpent) => "messageExpression evaluation failed due to running out of \
                cost budget, no further validation rules will be run"
                .to_owned(),
            Err(Error::CostLimit) => format!(
                "no further validation rules will be run due to call cost exceeds limit for \
                 messageExpression: {:?}",
                expression.source
            ),
            Err(_) => return Ok(None),
        };
        self.report(place, &detail);
        Err(Stopped)
    }

    fn report_error(
        &mut self,
        rule: &ValidationRule,
        place: &Place<'_>,
        error: &Error,
    ) -> Result<(), Stopped> {
        let name = name(rule);
        let detail = match error {
            Error::BudgetSpent => error.to_string(),
            Error::CostLimit => format!(
                "'{error}': no further validation rules will be run due to call cost exceeds limit \
                 for rule: {name}"
            ),
            Error::NoSuchOverload => format!(
                "'{error}': call arguments did not match a supported operator, function or macro \
                 signature for rule: {name}"
            ),
            Error::Failed(_) => format!("{error} evaluating rule: {name}"),
        };
        self.report(place, &detail);
        if error.is_cost() { Err(Stopped) } else { Ok(()) }
    }

    fn report(&mut self, place: &Place<'_>, detail: &str) {
        self.errors.invalid_text(place.to_string(), &place.node.kind, detail);
    }
}

impl<'p> Place<'p> {
    fn child(
        &'p self,
        step: Step<'p>,
        node: &'p SchemaNode,
        value: &'p Value,
        old: Option<&'p Value>,
    ) -> Self {
        let is_unchanged = self.is_unchanged || old == Some(value);
        let old = old.filter(|old| !old.is_null());
        Self { node, value, old, is_unchanged, parent: Some((self, step)) }
    }
}

/// The path of the value, as Go prints a `field.Path`.
impl fmt::Display for Place<'_> {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.parent {
            None => write!(out, "<nil>"),
            Some((Place { parent: None, .. }, Step::Field(name))) => write!(out, "{name}"),
            Some((parent, Step::Field(name))) => write!(out, "{parent}.{name}"),
            Some((parent, Step::Key(key))) => write!(out, "{parent}[{key:.1000}]"),
            Some((parent, Step::Index(at))) => write!(out, "{parent}[{at}]"),
        }
    }
}

/// What errors call a rule: its message, or else its text.
fn name(rule: &ValidationRule) -> String {
    let text = if rule.message.is_empty() { &rule.expression.source } else { &rule.message };
    text.trim().chars().take(MESSAGE_BYTES_MAX).collect()
}
