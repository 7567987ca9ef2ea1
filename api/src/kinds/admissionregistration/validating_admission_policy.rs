//! ValidatingAdmissionPolicy: admission checks that are written in CEL.
use crate::kinds::admissionregistration::webhook_configuration::{
    FAILURE_POLICIES, MATCH_POLICIES, validate_match_conditions, validate_rule, validate_selectors,
};
use crate::kinds::admissionregistration::{compilation, param_access};
use crate::kinds::field_setters::{is_missing, items_mut, object_mut, set};
use crate::kinds::strategy::{Strategy, SubresourceStrategy};
use crate::table::cells;
use crate::table::column::Column;
use crate::typed::admissionregistration_v1::ValidatingAdmissionPolicy;
use crate::unstructured::{items, text};
use crate::validation::checks::{child_path, invalid_each, optional_one_of, require_text, texts};
use crate::validation::errors::FieldErrors;
use crate::validation::names;
use serde_json::{Value, json};
use std::collections::BTreeSet;

pub const STRATEGY: Strategy = Strategy {
    resource: "validatingadmissionpolicies.admissionregistration.k8s.io",
    default: |_, object| default(object_mut(object, "spec")),
    validate: |_, object, errors| validate(object, errors),
    validate_expressions: |_, old, new, effort, errors| {
        compilation::check_policy(old, new, effort, errors)
    },
    prepare: |request, object| param_access::authorize_policy(request, object),
    columns: &[
        Column::NAME,
        Column::integer("Validations", "The number of validations.", |object| {
            cells::count(&object["spec"]["validations"])
        }),
        PARAM_KIND,
        Column::AGE,
    ],
    generation: true,
    subresources: &[SubresourceStrategy::STATUS_WITHOUT_LABELS],
    unconditional_update: false,
    unqualified_finalizers: true,
    ..Strategy::NONE
};

pub(crate) const PARAM_KIND: Column =
    Column::text("ParamKind", "The kind of the policy's parameters.", |object, _| {
        let kind = ValidatingAdmissionPolicy::new(object).spec().param_kind().present();
        kind.map_or("<unset>".into(), |kind| format!("{}/{}", kind.api_version(), kind.kind()))
    });

const AUDIT_ANNOTATIONS_MAX: usize = 20;
const VALUE_EXPRESSION_BYTES_MAX: usize = 5 << 10;
const RESERVED_WORDS: &str = "true false null in as break const continue else for function if \
    import let loop package namespace return var void while";

/// Sets the defaults of a validating or mutating policy.
pub(crate) fn default(spec: &mut Value) {
    set(spec, "failurePolicy", json!("Fail"));
    if !is_missing(spec, "matchConstraints") {
        default_match_resources(object_mut(spec, "matchConstraints"));
    }
}

/// Sets the defaults of a MatchResources.
pub(crate) fn default_match_resources(matched: &mut Value) {
    set(matched, "matchPolicy", json!("Equivalent"));
    set(matched, "namespaceSelector", json!({}));
    set(matched, "objectSelector", json!({}));
    for list in ["resourceRules", "excludeResourceRules"] {
        for rule in items_mut(matched, list) {
            set(rule, "scope", json!("*"));
        }
    }
}

/// Validates the fields that validating and mutating policies share.
pub(crate) fn validate_shared(spec: &Value, errors: &mut FieldErrors) {
    let path = "spec";
    optional_one_of(spec, "failurePolicy", path, &FAILURE_POLICIES, errors);
    if spec["paramKind"].is_object() {
        validate_param_kind(&spec["paramKind"], errors);
    }
    let constraints = &spec["matchConstraints"];
    if constraints.is_null() {
        errors.required("spec.matchConstraints", "");
    } else {
        validate_match_resources(constraints, "spec.matchConstraints", errors);
        if items(constraints, "resourceRules").is_empty() {
            errors.required("spec.matchConstraints.resourceRules", "");
        }
    }
    validate_match_conditions(spec, path, errors);
    for (index, variable) in items(spec, "variables").iter().enumerate() {
        let path = format!("spec.variables[{index}]");
        let name = text(variable, "name");
        if name.trim().is_empty() {
            errors.required(child_path(&path, "name"), "name is not specified");
        } else if !is_cel_identifier(name) {
            errors.invalid_text(child_path(&path, "name"), name, "must be a valid CEL identifier");
        }
        if text(variable, "expression").trim().is_empty() {
            errors.required(child_path(&path, "expression"), "expression is not specified");
        }
    }
}

fn validate(value: &Value, errors: &mut FieldErrors) {
    let spec = &value["spec"];
    let path = "spec";
    validate_shared(spec, errors);
    let checks = items(spec, "validations");
    let notes = items(spec, "auditAnnotations");
    if checks.is_empty() && notes.is_empty() {
        for field in ["validations", "auditAnnotations"] {
            errors.required(
                child_path(path, field),
                "validations or auditAnnotations must contain at least one item",
            );
        }
        return;
    }
    for (index, check) in checks.iter().enumerate() {
        validate_validation(check, &format!("spec.validations[{index}]"), errors);
    }
    validate_audit_annotations(value, errors);
}

fn is_cel_identifier(name: &str) -> bool {
    let mut characters = name.chars();
    characters.next().is_some_and(|c| c.is_ascii_alphabetic() || c == '_')
        && characters.all(|c| c.is_ascii_alphanumeric() || c == '_')
        && RESERVED_WORDS.split(' ').all(|word| word != name)
}

fn validate_validation(check: &Value, path: &str, errors: &mut FieldErrors) {
    if text(check, "expression").trim().is_empty() {
        errors.required(child_path(path, "expression"), "expression is not specified");
    }
    let message = text(check, "message");
    let made = text(check, "messageExpression");
    if !made.is_empty() && made.trim().is_empty() {
        errors.invalid_text(
            child_path(path, "messageExpression"),
            made,
            "must be non-empty if specified",
        );
    }
    if !message.is_empty() && message.trim().is_empty() {
        errors.invalid_text(child_path(path, "message"), message, "must be non-empty if specified");
    } else if message.trim().contains(['\n', '\r']) {
        errors.invalid_text(child_path(path, "message"), message, "must not contain line breaks");
    }
    let reasons = ["Forbidden", "Invalid", "RequestEntityTooLarge"];
    optional_one_of(check, "reason", path, &reasons, errors);
}

fn validate_audit_annotations(value: &Value, errors: &mut FieldErrors) {
    let list = items(&value["spec"], "auditAnnotations");
    let field = "spec.auditAnnotations";
    if list.len() > AUDIT_ANNOTATIONS_MAX {
        let detail = format!("must not have more than {AUDIT_ANNOTATIONS_MAX} auditAnnotations");
        errors.invalid(field, &value["spec"]["auditAnnotations"], &detail);
    }
    let mut seen = BTreeSet::new();
    for (index, note) in list.iter().enumerate() {
        let path = format!("{field}[{index}]");
        let key = text(note, "key");
        let whole = format!("{}/{key}", text(&value["metadata"], "name"));
        invalid_each(&child_path(&path, "key"), &whole, names::qualified(&whole), errors);
        let source = text(note, "valueExpression").trim();
        if source.is_empty() {
            errors
                .required(child_path(&path, "valueExpression"), "valueExpression is not specified");
        } else if source.len() > VALUE_EXPRESSION_BYTES_MAX {
            let detail = format!("must not exceed {VALUE_EXPRESSION_BYTES_MAX} bytes in length");
            errors.required(child_path(&path, "valueExpression"), &detail);
        }
        if !seen.insert(key) {
            errors.duplicate(child_path(&path, "key"), &note["key"]);
        }
    }
}

fn validate_param_kind(kind: &Value, errors: &mut FieldErrors) {
    let path = "spec.paramKind";
    let version = require_text(kind, "apiVersion", path, errors);
    let field = child_path(path, "apiVersion");
    match version.split('/').collect::<Vec<_>>()[..] {
        _ if version.is_empty() => {}
        [version] => invalid_each(&field, version, names::label_1035(version), errors),
        [group, version] => {
            invalid_each(&field, group, names::subdomain(group), errors);
            invalid_each(&field, version, names::label_1035(version), errors);
        }
        _ => errors.invalid_text(
            field,
            version,
            &format!("unexpected GroupVersion string: {version}"),
        ),
    }
    let name = require_text(kind, "kind", path, errors);
    if !name.is_empty() {
        for detail in names::label_1035(&name.to_lowercase()) {
            let detail = format!("may have mixed case, but should otherwise match: {detail}");
            errors.invalid_text(child_path(path, "kind"), name, &detail);
        }
    }
}

/// Validates the MatchResources of a policy or binding.
pub(crate) fn validate_match_resources(matched: &Value, path: &str, errors: &mut FieldErrors) {
    optional_one_of(matched, "matchPolicy", path, &MATCH_POLICIES, errors);
    validate_selectors(matched, path, errors);
    for list in ["resourceRules", "excludeResourceRules"] {
        for (index, rule) in items(matched, list).iter().enumerate() {
            let path = format!("{path}.{list}[{index}]");
            let mut seen = BTreeSet::new();
            for (index, name) in texts(rule, "resourceNames").into_iter().enumerate() {
                let path = format!("{path}.resourceNames[{index}]");
                invalid_each(&path, name, names::path_segment(name), errors);
                if !seen.insert(name) {
                    errors.duplicate(path, &name.into());
                }
            }
            validate_rule(rule, &path, errors);
        }
    }
}
