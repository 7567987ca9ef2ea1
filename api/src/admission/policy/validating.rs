//! Evaluates a ValidatingAdmissionPolicy (Kubernetes: `admission/plugin/policy/validating`).
use super::evaluation::{self, BindingBudgets, Params, PolicyEvaluation};
use super::{MatchedPolicy, PolicyBinding};
use crate::admission::attributes::Attributes;
use crate::admission::expression::{EvaluationContext, StoredExpression};
use crate::admission::request::AdmissionResponse;
use crate::status::{Reason, Status};
use cel::{Bindings, Budget};
use serde_json::Value;
use std::collections::BTreeMap;

/// The result of one policy with all its bindings.
#[derive(Debug, Default)]
pub struct PolicyVerdict {
    /// The first denial.
    pub denial: Option<Status>,
    pub response: AdmissionResponse,
}

/// The audit annotation of the first failure whose binding has the action `Audit`.
const FAILURE_ANNOTATION: &str = "validation.policy.admission.k8s.io/validation_failure";
/// A longer result of a `messageExpression` is not used.
const MESSAGE_BYTES_MAX: usize = 5 << 10;
/// A longer value of an audit annotation is cut off.
const ANNOTATION_BYTES_MAX: usize = 10 << 10;
/// The warnings of one policy, and the values of one audit annotation.
const REPORTS_MAX: usize = 64;

/// `request` must be in the version `matched.kind`.
#[must_use]
pub fn validate(
    matched: &MatchedPolicy,
    request: &Attributes,
    context: EvaluationContext<'_>,
) -> PolicyVerdict {
    let verdict = PolicyVerdict::default();
    let mut report = VerdictBuilder { matched, request, verdict, annotations: BTreeMap::new() };
    match PolicyEvaluation::new(&matched.policy, request, context) {
        Err(message) => report.deny_unless_ignored(None, &message),
        Ok(evaluation) => {
            for binding in &matched.bindings {
                validate_binding(&evaluation, binding, &mut report);
            }
        }
    }

    for (key, values) in report.annotations {
        let name = format!("{}/{key}", matched.policy.name);
        report.verdict.response.audit.insert(name, values.join(", "));
    }
    report.verdict
}

fn validate_binding(
    evaluation: &PolicyEvaluation<'_>,
    binding: &PolicyBinding,
    report: &mut VerdictBuilder<'_>,
) {
    let (invocations, mut budgets) = match evaluation.invocations(binding) {
        Ok(found) => found,
        Err(message) => return report.deny_unless_ignored(Some(binding), &message),
    };
    for params in &invocations {
        if let Err(message) = invoke(evaluation, binding, params, &mut budgets, report)
            && !evaluation.policy.ignores_failures()
        {
            report.fail(binding, 0, &message, "");
        }
    }
}

/// Runs a validating policy on a request.
///
/// # Errors
/// If the match conditions fail, or the budget is spent.
fn invoke(
    evaluation: &PolicyEvaluation<'_>,
    binding: &PolicyBinding,
    params: &Params,
    budgets: &mut BindingBudgets<'_>,
    report: &mut VerdictBuilder<'_>,
) -> Result<(), String> {
    let object = &evaluation.request.attributes.object;
    let Some(params) = evaluation.begin(object, params, budgets)? else { return Ok(()) };
    let bindings = &evaluation.bindings(object, &params);
    let spec = evaluation.policy.spec();
    let programs = evaluation.programs;
    let budget = &mut budgets.expressions;

    for (index, validation) in spec.validations().iter().enumerate() {
        match programs.validations[index].run(|program| program.evaluate_bool(bindings, budget)) {
            Ok(true) => {}
            Ok(false) => {
                let computed = programs.messages[index].as_ref();
                let computed = computed.and_then(|one| computed_message(one, bindings, budget));
                let message = computed.unwrap_or_else(|| match validation.message().trim() {
                    "" => format!("failed expression: {}", validation.expression().trim()),
                    message => message.to_owned(),
                });
                report.fail(binding, index, &message, validation.reason());
            }
            Err(failure) if failure.is_budget_spent => return Err(failure.message),
            Err(_) if evaluation.policy.ignores_failures() => {}
            Err(failure) => report.fail(binding, index, &failure.message, ""),
        }
    }

    for (annotation, expression) in spec.audit_annotations().iter().zip(&programs.annotations) {
        match expression.run(|program| program.evaluate(bindings, budget)) {
            Ok(cel::Value::Null) => {}
            Ok(cel::Value::String(text)) => report.annotate(annotation.key(), text.trim()),
            Ok(other) => {
                let message = format!(
                    "valueExpression '{}' resulted in unsupported return type: {}. Return type \
                     must be either string or null.",
                    expression.source,
                    other.type_name()
                );
                report.deny_unless_ignored(Some(binding), &message);
            }
            Err(failure) if failure.is_budget_spent => return Err(failure.message),
            Err(failure) => report.deny_unless_ignored(Some(binding), &failure.message),
        }
    }
    Ok(())
}

/// As in Kubernetes, a `messageExpression` that fails gives no message and no error.
fn computed_message(
    expression: &StoredExpression,
    bindings: &Bindings<'_>,
    budget: &mut Budget<'_>,
) -> Option<String> {
    let text = expression.run(|program| program.evaluate_string(bindings, budget)).ok()?;
    let text = text.trim();
    let is_usable = (1..=MESSAGE_BYTES_MAX).contains(&text.len()) && !text.contains('\n');
    is_usable.then(|| text.to_owned())
}

struct VerdictBuilder<'a> {
    matched: &'a MatchedPolicy,
    request: &'a Attributes,
    verdict: PolicyVerdict,
    /// The distinct values of each of the policy's audit annotations.
    annotations: BTreeMap<String, Vec<String>>,
}

impl VerdictBuilder<'_> {
    /// Takes the binding's actions for the validation at `index`.
    fn fail(&mut self, binding: &PolicyBinding, index: usize, message: &str, reason: &str) {
        let policy = &self.matched.policy.name;
        let actions = binding.spec().validation_actions();
        let response = &mut self.verdict.response;
        if actions.contains("Warn") {
            let warning = format!(
                "Validation failed for ValidatingAdmissionPolicy '{policy}' with binding '{}': \
                 {message}",
                binding.name
            );
            push_distinct(&mut response.warnings, &warning);
        }
        if actions.contains("Audit") && !response.audit.contains_key(FAILURE_ANNOTATION) {
            let [message, policy, binding] = [message, policy, &binding.name].map(Value::from);
            let failure = format!(
                "[{{\"message\":{message},\"policy\":{policy},\"binding\":{binding},\
                 \"expressionIndex\":{index},\"validationActions\":{}}}]",
                actions.json()
            );
            response.audit.insert(FAILURE_ANNOTATION.into(), failure);
        }
        if actions.contains("Deny") {
            self.deny(Some(binding), message, reason);
        }
    }

    /// As in Kubernetes, the binding's actions do not matter.
    fn deny_unless_ignored(&mut self, binding: Option<&PolicyBinding>, message: &str) {
        if !self.matched.policy.ignores_failures() {
            self.deny(binding, message, "");
        }
    }

    fn deny(&mut self, binding: Option<&PolicyBinding>, message: &str, reason: &str) {
        if self.verdict.denial.is_some() {
            return;
        }
        let policy = &self.matched.policy.name;
        let binding = binding.map(|binding| format!(" with binding '{}'", binding.name));
        let binding = binding.unwrap_or_default();
        let message =
            format!("ValidatingAdmissionPolicy '{policy}'{binding} denied request: {message}");

        let mut status = evaluation::denial(self.request, message);
        (status.code, status.reason) = match reason {
            "Forbidden" => (403, Reason::Forbidden),
            "RequestEntityTooLarge" => (413, Reason::RequestEntityTooLarge),
            _ => (422, Reason::Invalid),
        };
        self.verdict.denial = Some(status);
    }

    fn annotate(&mut self, key: &str, value: &str) {
        let end =
            (0..=ANNOTATION_BYTES_MAX.min(value.len())).rfind(|end| value.is_char_boundary(*end));
        if let Some(end @ 1..) = end {
            push_distinct(self.annotations.entry(key.to_owned()).or_default(), &value[..end]);
        }
    }
}

fn push_distinct(list: &mut Vec<String>, text: &str) {
    if list.len() < REPORTS_MAX && list.iter().all(|known| known != text) {
        list.push(text.to_owned());
    }
}
