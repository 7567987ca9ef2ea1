//! Checks that the expressions of policies and webhooks compile. Unchanged ones are not compiled
//! again, so an object that another version accepted can still be updated.
use crate::admission::expression;
use crate::typed::admissionregistration_v1::{
    MutatingAdmissionPolicy, MutatingWebhookConfiguration, ValidatingAdmissionPolicy,
    ValidatingAdmissionPolicySpec,
};
use crate::validation::errors::FieldErrors;
use cel::limits::{COMPILE_COST_MAX, EXPRESSION_COST_MAX};
use cel::{Effort, Environment};
use serde_json::Value;

/// Checks a webhook configuration of either kind. Returns no warnings.
pub(super) fn check_webhooks(
    old: Option<&Value>,
    new: &Value,
    effort: &Effort,
    errors: &mut FieldErrors,
) -> Vec<String> {
    let mut compiler = Compiler { effort, errors, cost: 0 };
    let before = MutatingWebhookConfiguration::new(old.unwrap_or(&Value::Null)).webhooks();
    for (index, webhook) in MutatingWebhookConfiguration::new(new).webhooks().iter().enumerate() {
        let conditions = before.get(index).map(|old| old.match_conditions().json());
        if conditions != Some(webhook.match_conditions().json()) {
            compiler.check_conditions(webhook.json(), &format!("webhooks[{index}]"));
        }
    }
    Vec::new()
}

/// Checks a policy of either kind. Returns no warnings.
pub(super) fn check_policy(
    old: Option<&Value>,
    new: &Value,
    effort: &Effort,
    errors: &mut FieldErrors,
) -> Vec<String> {
    let spec = ValidatingAdmissionPolicy::new(new).spec();
    if old.is_some_and(|old| ValidatingAdmissionPolicy::new(old).spec().json() == spec.json()) {
        return Vec::new();
    }
    let mut compiler = Compiler { effort, errors, cost: 0 };
    compiler.check_conditions(spec.json(), "spec");

    let mut environment = expression::environment(spec.json());
    let mut messages = expression::message_environment(spec.json());
    for (index, variable) in spec.variables().iter().enumerate() {
        let path = format!("spec.variables[{index}].expression");
        compiler.check(&environment, variable.expression(), path);
        environment.declare_lazy_variable(variable.name());
        messages.declare_lazy_variable(variable.name());
    }
    for (index, validation) in spec.validations().iter().enumerate() {
        let path = |field: &str| format!("spec.validations[{index}].{field}");
        compiler.check(&environment, validation.expression(), path("expression"));
        compiler.check(&messages, validation.message_expression(), path("messageExpression"));
    }
    for (index, annotation) in spec.audit_annotations().iter().enumerate() {
        let path = format!("spec.auditAnnotations[{index}].valueExpression");
        compiler.check(&environment, annotation.value_expression(), path);
    }

    let environment = environment.with_mutation_types();
    for (index, mutation) in MutatingAdmissionPolicy::new(new).spec().mutations().iter().enumerate()
    {
        for (field, source) in [
            ("applyConfiguration", mutation.apply_configuration().expression()),
            ("jsonPatch", mutation.json_patch().expression()),
        ] {
            let path = format!("spec.mutations[{index}].{field}.expression");
            compiler.check(&environment, source.trim(), path);
        }
    }
    Vec::new()
}

/// Compiles the expressions of one object, which share a limit.
struct Compiler<'a> {
    effort: &'a Effort,
    errors: &'a mut FieldErrors,
    cost: u64,
}

impl Compiler<'_> {
    /// `owner` is a webhook or the spec of a policy.
    fn check_conditions(&mut self, owner: &Value, path: &str) {
        let environment = expression::environment(owner);
        let conditions = ValidatingAdmissionPolicySpec::new(owner).match_conditions();
        for (index, condition) in conditions.iter().enumerate() {
            let path = format!("{path}.matchConditions[{index}].expression");
            self.check(&environment, condition.expression().trim(), path);
        }
    }

    /// The other validation reports a blank `source` where one is required.
    fn check(&mut self, environment: &Environment, source: &str, path: String) {
        if source.trim().is_empty()
            || self.cost > COMPILE_COST_MAX
            || !self.effort.allows(EXPRESSION_COST_MAX)
        {
            return;
        }

        match environment.compile(source) {
            Ok(program) => self.cost += program.compile_cost(),
            Err(error) => {
                // The cost of a failure is not known, and this ends the work after 50 of them.
                self.cost += COMPILE_COST_MAX / 50;
                return self.errors.invalid_text(
                    path,
                    source,
                    &format!("compilation failed: {error}"),
                );
            }
        }
        if self.cost > COMPILE_COST_MAX {
            let detail = "the expressions of this object are too large to compile: shorten them, \
                or spread them over several objects";
            self.errors.forbidden(path, detail);
        }
    }
}
