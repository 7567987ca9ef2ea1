//! The steps that validating and mutating policies share: parameters, budgets, match conditions and
//! variables.
use super::programs::PolicyPrograms;
use super::{AdmissionPolicy, PolicyBinding, params};
use crate::admission::attributes::Attributes;
use crate::admission::expression::{self, EvaluationContext, NAMESPACE_OBJECT, RequestVariables};
use crate::kind::Kind;
use crate::status::{Cause, CauseReason, Status};
use crate::typed::core_v1::Namespace;
use cel::limits::{CONDITIONS_COST_MAX, OBJECT_COST_MAX};
use cel::{Bindings, Budget};
use model::object::Object;
use serde_json::Value;
use std::sync::Arc;

/// Kubernetes gives each parameter object a budget of its own. A tenant who creates many of them
/// could then make a request run for hours, so a binding has the budgets of at most this many.
const PARAMS_BUDGETS_MAX: usize = 10;

/// The evaluation of one policy for one request.
pub(super) struct PolicyEvaluation<'a> {
    pub policy: &'a AdmissionPolicy,
    pub programs: &'a PolicyPrograms,
    pub request: RequestVariables<'a>,
    param_kind: Option<&'a Kind>,
    namespace: Value,
}

/// The costs that all invocations of a binding share.
pub(super) struct BindingBudgets<'a> {
    conditions: Budget<'a>,
    pub expressions: Budget<'a>,
}

/// The parameter object of one invocation of a policy; `None` if it runs without.
pub(super) type Params = Option<Arc<Object>>;

impl<'a> PolicyEvaluation<'a> {
    /// Prepares the evaluation of one policy.
    ///
    /// # Errors
    /// If the policy cannot be used for any request.
    pub(super) fn new(
        policy: &'a AdmissionPolicy,
        attributes: &'a Attributes,
        context: EvaluationContext<'a>,
    ) -> Result<Self, String> {
        let failed = |error: String| format!("failed to configure policy: {error}");
        let compile = || PolicyPrograms::new(&policy.spec);
        let programs = expression::compiled(&policy.programs, context.effort, compile)?;
        for (name, variable) in &programs.variables {
            if let Err(error) = &variable.program {
                return Err(failed(format!(
                    "composited variable {name:?} fails to compile: {error}"
                )));
            }
        }

        let mut namespace = Value::Null;
        if attributes.kind.namespaced && programs.use_namespace() {
            let name = &attributes.namespace;
            let found = context.cluster.get(Namespace::RESOURCE, "", name);
            namespace = found.ok_or_else(|| format!("namespaces {name:?} not found"))?.value();
        }

        let param_kind = params::kind(policy.spec().param_kind(), context).map_err(failed)?;
        let request = RequestVariables::new(attributes, context);
        Ok(Self { policy, programs, request, param_kind, namespace })
    }

    /// Returns the parameters of each invocation for `binding`.
    ///
    /// # Errors
    /// If the binding cannot be used for this request.
    pub(super) fn invocations(
        &self,
        binding: &PolicyBinding,
    ) -> Result<(Vec<Params>, BindingBudgets<'a>), String> {
        let RequestVariables { attributes, context, .. } = self.request;
        let all = match self.param_kind.zip(binding.spec().param_ref().present()) {
            None => vec![None],
            Some((kind, reference)) => {
                let found = params::collect(kind, reference, attributes.scope(), context)
                    .map_err(|error| format!("failed to configure binding: {error}"))?;
                found.into_iter().map(Some).collect()
            }
        };

        let count = all.len().min(PARAMS_BUDGETS_MAX) as u64;
        let budgets = BindingBudgets {
            conditions: Budget::new(count * CONDITIONS_COST_MAX, context.effort),
            expressions: Budget::new(count * OBJECT_COST_MAX, context.effort),
        };
        Ok((all, budgets))
    }

    /// Returns the value of the variable `params`, or `None` if a match condition is false.
    pub(super) fn begin(
        &self,
        object: &Value,
        params: &Params,
        budgets: &mut BindingBudgets<'_>,
    ) -> Result<Option<Value>, String> {
        let mut value = Value::Null;
        if let Some((kind, stored)) = self.param_kind.zip(params.as_ref()) {
            charge(&mut budgets.expressions, stored.bytes.len())?;
            value = params::decode(kind, stored)?;
        }
        if self.policy.conditions.is_empty() {
            return Ok(Some(value));
        }

        let effort = self.request.context.effort;
        let bindings = self.request.bindings(object, &value);
        let hold = self.policy.conditions.evaluate(&bindings, &mut budgets.conditions, effort)?;
        drop(bindings);
        Ok(hold.then_some(value))
    }

    /// The variables of all expressions but the match conditions.
    pub(super) fn bindings<'b>(&'b self, object: &'b Value, params: &'b Value) -> Bindings<'b> {
        let variables = self.programs.variables.iter();
        // A variable that does not compile stays unbound, so an expression that reads it fails.
        let variables = variables
            .filter_map(|(name, variable)| Some((name.as_str(), variable.program.as_ref().ok()?)));
        self.request
            .bindings(object, params)
            .with(NAMESPACE_OBJECT, cel::Value::from_json(&self.namespace))
            .with_lazy_variables(variables)
    }
}

/// Charges for decoding or copying an object of this size.
pub(super) fn charge(budget: &mut Budget<'_>, bytes: usize) -> Result<(), String> {
    budget.measure(|meter| meter.charge_bytes(bytes)).map_err(|error| error.to_string())
}

/// The 403 of a policy, with `message` as its cause.
pub(super) fn denial(request: &Attributes, message: String) -> Status {
    let mut status = request.forbidden(&message);
    status.causes.push(Cause { reason: CauseReason::Unspecified, message, field: String::new() });
    status
}
