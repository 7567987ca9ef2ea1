//! ValidatingAdmissionPolicyBinding: applies a policy, with parameters, to a set of resources.
use crate::kinds::admissionregistration::param_access;
use crate::kinds::admissionregistration::validating_admission_policy::{
    default_match_resources, validate_match_resources,
};
use crate::kinds::field_setters::{is_missing, object_mut};
use crate::kinds::strategy::Strategy;
use crate::table::cells;
use crate::table::column::Column;
use crate::typed::admissionregistration_v1::{
    ValidatingAdmissionPolicy, ValidatingAdmissionPolicyBinding,
};
use crate::unstructured::text;
use crate::validation::checks::{
    child_path, invalid_each, one_of, require_name, require_text, texts,
};
use crate::validation::errors::FieldErrors;
use crate::validation::{labels, names};
use serde_json::Value;
use std::collections::BTreeSet;

pub const STRATEGY: Strategy = Strategy {
    resource: "validatingadmissionpolicybindings.admissionregistration.k8s.io",
    default: |_, object| default(object_mut(object, "spec")),
    validate: |_, object, errors| validate(&object["spec"], errors),
    prepare: |request, object| {
        param_access::authorize_binding(request, object, ValidatingAdmissionPolicy::RESOURCE)
    },
    columns: COLUMNS,
    generation: true,
    unconditional_update: false,
    unqualified_finalizers: true,
    ..Strategy::NONE
};

pub(crate) const COLUMNS: &[Column] = &[
    Column::NAME,
    Column::text("PolicyName", "The policy that is bound.", |object, _| {
        ValidatingAdmissionPolicyBinding::new(object).spec().policy_name().to_owned()
    }),
    Column::text("ParamRef", "The objects that are the policy's parameters.", |object, _| {
        let reference = ValidatingAdmissionPolicyBinding::new(object).spec().param_ref();
        match (reference.namespace(), reference.name()) {
            _ if reference.present().is_none() => "<unset>".into(),
            (_, "") => cells::selector(reference.selector().json()),
            ("", name) => format!("*/{name}"),
            (namespace, name) => format!("{namespace}/{name}"),
        }
    }),
    Column::AGE,
];

/// Sets the defaults of a validating or mutating binding.
pub(crate) fn default(spec: &mut Value) {
    if !is_missing(spec, "matchResources") {
        default_match_resources(object_mut(spec, "matchResources"));
    }
}

fn validate(spec: &Value, errors: &mut FieldErrors) {
    require_name(spec, "policyName", "spec", names::subdomain, errors);
    if spec["paramRef"].is_object() {
        validate_param_ref(&spec["paramRef"], errors);
    }
    if spec["matchResources"].is_object() {
        // Kubernetes' message has this misspelled path.
        validate_match_resources(&spec["matchResources"], "spec.matchResouces", errors);
    }
    let field = "spec.validationActions";
    let actions = texts(spec, "validationActions");
    let mut seen = BTreeSet::new();
    for (index, action) in actions.iter().enumerate() {
        one_of(&format!("{field}[{index}]"), action, &["Audit", "Deny", "Warn"], errors);
        if !seen.insert(*action) {
            errors.duplicate(format!("{field}[{index}]"), &(*action).into());
        }
    }
    if seen.contains("Deny") && seen.contains("Warn") {
        let detail = "must not contain both Deny and Warn (repeating the same validation failure \
            information in the API \
                   response and headers serves no purpose)";
        errors.invalid(field, &spec["validationActions"], detail);
    }
    if seen.is_empty() {
        errors.required(field, "at least one validation action is required");
    }
}

/// Validates `spec.paramRef`.
pub(crate) fn validate_param_ref(parameters: &Value, errors: &mut FieldErrors) {
    let path = "spec.paramRef";
    let name = text(parameters, "name");
    let both = !name.is_empty() && parameters["selector"].is_object();
    if !name.is_empty() {
        invalid_each(&child_path(path, "name"), name, names::path_segment(name), errors);
    }
    if parameters["selector"].is_object() {
        labels::validate_selector(&parameters["selector"], &child_path(path, "selector"), errors);
    } else if name.is_empty() {
        errors.required(path, "one of name or selector must be specified");
    }
    if both {
        for field in ["name", "selector"] {
            errors.forbidden(child_path(path, field), "name and selector are mutually exclusive");
        }
    }
    let action = require_text(parameters, "parameterNotFoundAction", path, errors);
    if !action.is_empty() {
        one_of(&child_path(path, "parameterNotFoundAction"), action, &["Deny", "Allow"], errors);
    }
}
