//! Validating and mutating admission policies, and their bindings (KEP-3488, KEP-3962).
mod evaluation;
pub mod mutating;
mod params;
mod programs;
pub mod validating;

use crate::admission::match_conditions::MatchConditions;
use crate::admission::matching::Matcher;
use crate::kind::Kind;
use crate::typed::FailurePolicy;
use crate::typed::admissionregistration_v1::{
    ValidatingAdmissionPolicy, ValidatingAdmissionPolicyBinding,
    ValidatingAdmissionPolicyBindingSpec, ValidatingAdmissionPolicySpec,
};
use programs::PolicyPrograms;
use serde_json::Value;
use std::sync::{Arc, OnceLock};

/// A policy of either kind. The fields that both kinds have are read as a validating policy's.
#[derive(Debug)]
pub struct AdmissionPolicy {
    pub name: String,
    pub matcher: Matcher,
    conditions: MatchConditions,
    spec: Value,
    programs: OnceLock<PolicyPrograms>,
}

impl AdmissionPolicy {
    #[must_use]
    pub fn new(policy: &Value) -> Self {
        let policy = ValidatingAdmissionPolicy::new(policy);
        Self {
            name: policy.metadata().name().to_owned(),
            matcher: Matcher::of_resources(policy.spec().match_constraints()),
            conditions: MatchConditions::of(policy.spec().json()),
            spec: policy.spec().json().clone(),
            programs: OnceLock::new(),
        }
    }

    /// Whether a request goes on if the policy cannot be evaluated.
    #[must_use]
    pub fn ignores_failures(&self) -> bool {
        self.spec().failure_policy() == FailurePolicy::Ignore
    }

    fn spec(&self) -> ValidatingAdmissionPolicySpec<'_> {
        ValidatingAdmissionPolicySpec::new(&self.spec)
    }
}

/// A binding of either kind.
#[derive(Debug)]
pub struct PolicyBinding {
    pub name: String,
    pub matcher: Matcher,
    spec: Value,
}

impl PolicyBinding {
    #[must_use]
    pub fn new(binding: &Value) -> Self {
        let binding = ValidatingAdmissionPolicyBinding::new(binding);
        Self {
            name: binding.metadata().name().to_owned(),
            matcher: Matcher::of_resources(binding.spec().match_resources()),
            spec: binding.spec().json().clone(),
        }
    }

    #[must_use]
    pub fn spec(&self) -> ValidatingAdmissionPolicyBindingSpec<'_> {
        ValidatingAdmissionPolicyBindingSpec::new(&self.spec)
    }
}

/// A policy that matches a request, and its bindings that match too.
#[derive(Clone, Debug)]
pub struct MatchedPolicy {
    pub policy: Arc<AdmissionPolicy>,
    /// The version in which the policy must get the request.
    pub kind: Arc<Kind>,
    pub bindings: Vec<Arc<PolicyBinding>>,
}
