//! The `matchConditions` of a webhook or a policy (KEP-3716).
use crate::admission::attributes::Attributes;
use crate::admission::expression::{self, EvaluationContext, RequestVariables, StoredExpression};
use crate::typed::admissionregistration_v1::ValidatingAdmissionPolicySpec;
use cel::limits::CONDITIONS_COST_MAX;
use cel::{Bindings, Budget, Effort, Environment};
use serde_json::Value;
use std::sync::OnceLock;

#[derive(Debug)]
pub struct MatchConditions {
    sources: Vec<String>,
    environment: Environment,
    expressions: OnceLock<Vec<StoredExpression>>,
}

impl MatchConditions {
    /// Reads the conditions of a webhook, or of the spec of a policy.
    #[must_use]
    pub fn of(owner: &Value) -> Self {
        let conditions = ValidatingAdmissionPolicySpec::new(owner).match_conditions();
        Self {
            sources: conditions.iter().map(|one| one.expression().to_owned()).collect(),
            environment: expression::environment(owner),
            expressions: OnceLock::new(),
        }
    }

    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.sources.is_empty()
    }

    /// Whether all conditions of a webhook hold.
    ///
    /// # Errors
    /// The messages of the conditions that failed, unless another one is false.
    pub fn hold(
        &self,
        request: &Attributes,
        context: EvaluationContext<'_>,
    ) -> Result<bool, String> {
        let variables = RequestVariables::new(request, context);
        let bindings = variables.bindings(&request.object, &Value::Null);
        let mut budget = Budget::new(CONDITIONS_COST_MAX, context.effort);
        self.evaluate(&bindings, &mut budget, context.effort)
    }

    pub(crate) fn evaluate(
        &self,
        bindings: &Bindings<'_>,
        budget: &mut Budget<'_>,
        effort: &Effort,
    ) -> Result<bool, String> {
        if self.is_empty() {
            return Ok(true);
        }
        let expressions = expression::compiled(&self.expressions, effort, || {
            self.sources
                .iter()
                .map(|source| StoredExpression::new(&self.environment, source))
                .collect()
        });

        let mut failures = Vec::new();
        for expression in expressions? {
            match expression.run(|program| program.evaluate_bool(bindings, budget)) {
                Ok(true) => {}
                Ok(false) => return Ok(false),
                Err(failure) if failure.is_budget_spent => return Err(failure.message),
                Err(failure) if failures.contains(&failure.message) => {}
                Err(failure) => failures.push(failure.message),
            }
        }
        match failures.len() {
            0 => Ok(true),
            1 => Err(failures.concat()),
            _ => Err(format!("[{}]", failures.join(", "))),
        }
    }
}
