//! MutatingAdmissionPolicy and its binding: changes to requests that are written in CEL.
use crate::kinds::admissionregistration::validating_admission_policy::{
    PARAM_KIND, default as default_policy, validate_match_resources, validate_shared,
};
use crate::kinds::admissionregistration::validating_admission_policy_binding::{
    COLUMNS, default as default_binding, validate_param_ref,
};
use crate::kinds::admissionregistration::{compilation, param_access};
use crate::kinds::field_setters::object_mut;
use crate::kinds::strategy::Strategy;
use crate::table::cells;
use crate::table::column::Column;
use crate::typed::admissionregistration_v1::MutatingAdmissionPolicy;
use crate::unstructured::{items, text};
use crate::validation::checks::{
    child_path, one_of, optional_one_of, require_name, require_text, texts,
};
use crate::validation::errors::FieldErrors;
use crate::validation::names;
use serde_json::Value;

pub const STRATEGY: Strategy = Strategy {
    resource: "mutatingadmissionpolicies.admissionregistration.k8s.io",
    default: |_, object| default_policy(object_mut(object, "spec")),
    validate: |_, object, errors| validate(&object["spec"], errors),
    validate_expressions: |_, old, new, effort, errors| {
        compilation::check_policy(old, new, effort, errors)
    },
    prepare: |request, object| param_access::authorize_policy(request, object),
    columns: &[
        Column::NAME,
        Column::integer("Mutations", "The number of mutations.", |object| {
            cells::count(&object["spec"]["mutations"])
        }),
        PARAM_KIND,
        Column::AGE,
    ],
    generation: true,
    unconditional_update: false,
    unqualified_finalizers: true,
    ..Strategy::NONE
};

pub const BINDING_STRATEGY: Strategy = Strategy {
    resource: "mutatingadmissionpolicybindings.admissionregistration.k8s.io",
    default: |_, object| default_binding(object_mut(object, "spec")),
    validate: |_, object, errors| validate_binding(&object["spec"], errors),
    prepare: |request, object| {
        param_access::authorize_binding(request, object, MutatingAdmissionPolicy::RESOURCE)
    },
    columns: COLUMNS,
    generation: true,
    unconditional_update: false,
    unqualified_finalizers: true,
    ..Strategy::NONE
};

/// Each `patchType`, with the field that holds its expression.
const PATCH_TYPES: [(&str, &str); 2] =
    [("ApplyConfiguration", "applyConfiguration"), ("JSONPatch", "jsonPatch")];

fn validate(spec: &Value, errors: &mut FieldErrors) {
    validate_shared(spec, errors);
    validate_operations(spec, "matchConstraints", errors);
    if items(spec, "mutations").is_empty() {
        errors.required("spec.mutations", "mutations must contain at least one item");
    }
    for (index, mutation) in items(spec, "mutations").iter().enumerate() {
        validate_mutation(mutation, &format!("spec.mutations[{index}]"), errors);
    }
    require_text(spec, "reinvocationPolicy", "spec", errors);
    optional_one_of(spec, "reinvocationPolicy", "spec", &["IfNeeded", "Never"], errors);
}

fn validate_mutation(mutation: &Value, path: &str, errors: &mut FieldErrors) {
    let known = PATCH_TYPES.map(|(name, _)| name);
    let chosen = require_text(mutation, "patchType", path, errors);
    if !known.contains(&chosen) {
        return optional_one_of(mutation, "patchType", path, &known, errors);
    }

    for (name, field) in PATCH_TYPES {
        let path = child_path(path, field);
        let detail = format!("be specified when patchType is {chosen}");
        match (name == chosen, mutation[field].is_object()) {
            (true, false) => errors.required(path, &format!("must {detail}")),
            (true, true) if text(&mutation[field], "expression").trim().is_empty() => {
                errors.required(child_path(&path, "expression"), "");
            }
            (false, true) => {
                errors.invalid_text(path, &format!("{{{field}}}"), &format!("must not {detail}"));
            }
            _ => {}
        }
    }
}

fn validate_binding(spec: &Value, errors: &mut FieldErrors) {
    require_name(spec, "policyName", "spec", names::subdomain, errors);
    if spec["paramRef"].is_object() {
        validate_param_ref(&spec["paramRef"], errors);
    }
    if spec["matchResources"].is_object() {
        validate_match_resources(&spec["matchResources"], "spec.matchResources", errors);
        validate_operations(spec, "matchResources", errors);
    }
}

/// A deletion has no object that a policy could change.
fn validate_operations(spec: &Value, field: &str, errors: &mut FieldErrors) {
    let path = format!("spec.{field}.resourceRules.operations");
    for rule in items(&spec[field], "resourceRules") {
        for operation in texts(rule, "operations") {
            one_of(&path, operation, &["*", "CONNECT", "CREATE", "UPDATE"], errors);
        }
    }
}
