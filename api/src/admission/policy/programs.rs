//! The compiled expressions of a policy, apart from its match conditions.
use crate::admission::expression::{self, NAMESPACE_OBJECT, StoredExpression};
use crate::typed::PatchType;
use crate::typed::admissionregistration_v1::{
    MutatingAdmissionPolicySpec, Mutation, ValidatingAdmissionPolicySpec,
};
use serde_json::Value;

/// Each list is in the order of the policy's spec.
#[derive(Debug)]
pub(super) struct PolicyPrograms {
    pub variables: Vec<(String, StoredExpression)>,
    pub validations: Vec<StoredExpression>,
    /// The `messageExpression` of each validation.
    pub messages: Vec<Option<StoredExpression>>,
    pub annotations: Vec<StoredExpression>,
    pub mutations: Vec<(PatchType, StoredExpression)>,
}

impl PolicyPrograms {
    pub(super) fn new(json: &Value) -> Self {
        let spec = ValidatingAdmissionPolicySpec::new(json);
        let mut environment = expression::environment(json).with_mutation_types();
        let mut variables = Vec::new();
        for variable in spec.variables() {
            let expression = StoredExpression::new(&environment, variable.expression());
            variables.push((variable.name().to_owned(), expression));
            environment.declare_lazy_variable(variable.name());
        }

        let compile = |source: &str| StoredExpression::new(&environment, source);
        let optional = |source: &str| (!source.is_empty()).then(|| compile(source));
        let mutation = |mutation: Mutation<'_>| match mutation.patch_type() {
            PatchType::JSONPatch => {
                (PatchType::JSONPatch, compile(mutation.json_patch().expression()))
            }
            other => (other, compile(mutation.apply_configuration().expression())),
        };
        let validations = spec.validations();
        let annotations = spec.audit_annotations();
        let mutations = MutatingAdmissionPolicySpec::new(json).mutations();
        Self {
            variables,
            validations: validations.iter().map(|one| compile(one.expression())).collect(),
            messages: validations.iter().map(|one| optional(one.message_expression())).collect(),
            annotations: annotations.iter().map(|one| compile(one.value_expression())).collect(),
            mutations: mutations.iter().map(mutation).collect(),
        }
    }

    /// Whether any expression reads `namespaceObject`.
    pub(super) fn use_namespace(&self) -> bool {
        let variables = self.variables.iter().map(|(_, expression)| expression);
        let mutations = self.mutations.iter().map(|(_, expression)| expression);
        let others = self.validations.iter().chain(self.messages.iter().flatten());
        let mut all = variables.chain(mutations).chain(others).chain(&self.annotations);
        all.any(|one| one.program.as_ref().is_ok_and(|program| program.uses(NAMESPACE_OBJECT)))
    }
}
