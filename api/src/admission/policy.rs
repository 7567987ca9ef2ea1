//! Validating and mutating admission policies, and their bindings (KEP-3488, KEP-3962).
use crate::admission::match_conditions::MatchConditions;
use crate::admission::matching::Matcher;
use crate::typed::admissionregistration_v1::{
    ValidatingAdmissionPolicy, ValidatingAdmissionPolicyBinding,
};
use serde_json::Value;

/// A policy of either kind.
#[derive(Debug)]
pub struct AdmissionPolicy {
    pub name: String,
    pub matcher: Matcher,
    pub conditions: MatchConditions,
}

impl AdmissionPolicy {
    #[must_use]
    pub fn new(policy: &Value) -> Self {
        let policy = ValidatingAdmissionPolicy::new(policy);
        Self {
            name: policy.metadata().name().to_owned(),
            matcher: Matcher::of_resources(policy.spec().match_constraints()),
            conditions: MatchConditions::new(policy.spec().match_conditions()),
        }
    }
}

/// A binding of either kind.
#[derive(Debug)]
pub struct PolicyBinding {
    pub name: String,
    pub policy_name: String,
    pub matcher: Matcher,
}

impl PolicyBinding {
    #[must_use]
    pub fn new(binding: &Value) -> Self {
        let binding = ValidatingAdmissionPolicyBinding::new(binding);
        Self {
            name: binding.metadata().name().to_owned(),
            policy_name: binding.spec().policy_name().to_owned(),
            matcher: Matcher::of_resources(binding.spec().match_resources()),
        }
    }
}
