//! Checks that the expressions of policies and webhooks compile. Unchanged ones are not compiled
//! again, so an object that another version accepted can still be updated.
use crate::admission::expression;
use crate::typed::admissionregistration_v1::{
    MutatingAdmissionPolicy, MutatingWebhookConfiguration, ValidatingAdmissionPolicy,
    ValidatingAdmissionPolicySpec,
};
use crate::validation::errors::{EXPRESSIONS_TOO_LARGE, FieldErrors};
use cel::limits::{COMPILE_COST_MAX, EXPRESSION_COST_MAX};
use cel::{Declarations, Declared, Effort, Environment, Type};
use serde_json::Value;
use std::sync::{Arc, LazyLock};

/// Checks a webhook configuration of either kind. Returns no warnings.
pub(super) fn check_webhooks(
    old: Option<&Value>,
    new: &Value,
    effort: &Effort,
    errors: &mut FieldErrors,
) -> Vec<String> {
    let mut compiler = Compiler { effort, errors, cost: 0, declarations: DECLARATIONS.clone() };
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
    let mut compiler = Compiler { effort, errors, cost: 0, declarations: DECLARATIONS.clone() };
    compiler.check_conditions(spec.json(), "spec");

    let mut environment = expression::environment(spec.json());
    let mut messages = expression::message_environment(spec.json());
    for (index, variable) in spec.variables().iter().enumerate() {
        let path = format!("spec.variables[{index}].expression");
        let r#type = compiler.check(&environment, variable.expression(), path, &[]);
        let name = format!("variables.{}", variable.name());
        compiler.declarations.variables.insert(name, r#type.erased());
        environment.declare_lazy_variable(variable.name());
        messages.declare_lazy_variable(variable.name());
    }
    for (index, validation) in spec.validations().iter().enumerate() {
        let path = |field: &str| format!("spec.validations[{index}].{field}");
        compiler.check(&environment, validation.expression(), path("expression"), &["bool"]);
        compiler.check(
            &messages,
            validation.message_expression(),
            path("messageExpression"),
            &["string"],
        );
    }
    for (index, annotation) in spec.audit_annotations().iter().enumerate() {
        let path = format!("spec.auditAnnotations[{index}].valueExpression");
        compiler.check(&environment, annotation.value_expression(), path, &["string", "null"]);
    }

    let environment = environment.with_mutation_types();
    for (index, mutation) in MutatingAdmissionPolicy::new(new).spec().mutations().iter().enumerate()
    {
        for (field, result, source) in [
            ("applyConfiguration", "Object", mutation.apply_configuration().expression()),
            ("jsonPatch", "list(JSONPatch)", mutation.json_patch().expression()),
        ] {
            let path = format!("spec.mutations[{index}].{field}.expression");
            compiler.check(&environment, source.trim(), path, &[result]);
        }
    }
    Vec::new()
}

/// Compiles the expressions of one object, which share a limit.
struct Compiler<'a> {
    effort: &'a Effort,
    errors: &'a mut FieldErrors,
    cost: u64,
    declarations: Declarations,
}

impl Compiler<'_> {
    /// `owner` is a webhook or the spec of a policy.
    fn check_conditions(&mut self, owner: &Value, path: &str) {
        let environment = expression::environment(owner);
        let conditions = ValidatingAdmissionPolicySpec::new(owner).match_conditions();
        for (index, condition) in conditions.iter().enumerate() {
            let path = format!("{path}.matchConditions[{index}].expression");
            self.check(&environment, condition.expression().trim(), path, &["bool"]);
        }
    }

    /// Returns the type, which must be one of `results` if there are any. The other validation
    /// reports a blank `source` where one is required.
    fn check(
        &mut self,
        environment: &Environment,
        source: &str,
        path: String,
        results: &[&'static str],
    ) -> Type {
        if source.trim().is_empty()
            || self.cost > COMPILE_COST_MAX
            || !self.effort.allows(EXPRESSION_COST_MAX)
        {
            return Type::Dyn;
        }

        let program = environment.compile(source);
        // The cost of a failure is not known, and this ends the work after 50 of them.
        self.cost += program.as_ref().map_or(COMPILE_COST_MAX / 50, cel::Program::compile_cost);
        let found = match program.and_then(|program| program.check(source, &self.declarations)) {
            Ok(checked) => checked.r#type,
            Err(error) => {
                self.errors.invalid_text(path, source, &format!("compilation failed: {error}"));
                return Type::Dyn;
            }
        };
        if !results.is_empty() && !results.iter().any(|result| Type::parse(result).is(&found)) {
            let detail = format!("must evaluate to {} but got {found}", results.join(" or "));
            self.errors.invalid_text(path, source, &detail);
        } else if self.cost > COMPILE_COST_MAX {
            self.errors.forbidden(path, EXPRESSIONS_TOO_LARGE);
        }
        found
    }
}

/// The variables whose types do not depend on the kind of the request.
pub(super) static DECLARATIONS: LazyLock<Declarations> = LazyLock::new(|| {
    let texts = || Type::list(Type::STRING);
    let user = object(&[
        ("username uid", Type::STRING),
        ("groups", texts()),
        ("extra", Type::map(Type::STRING, texts())),
    ]);
    let request = object(&[
        ("kind requestKind", object(&[("group version kind", Type::STRING)])),
        ("resource requestResource", object(&[("group version resource", Type::STRING)])),
        ("subResource requestSubResource name namespace operation", Type::STRING),
        ("userInfo", user),
        ("dryRun", Type::BOOL),
        ("options", Type::Dyn),
    ]);

    let metadata = object(&[
        ("name generateName namespace UID resourceVersion", Type::STRING),
        ("labels annotations", Type::map(Type::STRING, Type::STRING)),
        ("creationTimestamp deletionTimestamp", Type::Named("timestamp")),
        ("deletionGracePeriodSeconds generation", Type::INT),
        ("finalizers", texts()),
    ]);
    let condition = object(&[
        ("status type message reason", Type::STRING),
        ("lastTransitionTime", Type::Named("timestamp")),
    ]);
    let status = object(&[("conditions", Type::list(condition)), ("phase", Type::STRING)]);
    let spec = object(&[("finalizers", texts())]);
    let namespace = object(&[("metadata", metadata), ("spec", spec), ("status", status)]);

    let variables = [
        ("request", request),
        (expression::NAMESPACE_OBJECT, namespace),
        ("authorizer", Type::Named("Authorizer")),
        ("authorizer.requestResource", Type::Named("ResourceCheck")),
    ];
    Declarations {
        variables: variables.map(|(name, r#type)| (name.into(), r#type)).into(),
        bounds: None,
    }
});

/// Each group has the names of some fields, and their type.
fn object(groups: &[(&str, Type)]) -> Type {
    let fields = groups.iter().flat_map(|(names, r#type)| {
        names.split(' ').map(|name| (name.into(), Declared::of(r#type.clone())))
    });
    Type::Object(Arc::new(fields.collect()))
}
