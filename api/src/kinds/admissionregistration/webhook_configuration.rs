//! MutatingWebhookConfiguration and ValidatingWebhookConfiguration: the admission webhooks of a
//! cluster.
use crate::kinds::admissionregistration::compilation;
use crate::kinds::field_setters::{items_mut, object_mut, set};
use crate::kinds::strategy::Strategy;
use crate::table::cells;
use crate::table::column::Column;
use crate::unstructured::{items, text};
use crate::validation::checks::{
    child_path, invalid_each, number, one_of, optional_one_of, require_name, texts,
};
use crate::validation::errors::FieldErrors;
use crate::validation::{labels, names};
use serde_json::{Value, json};
use std::collections::BTreeSet;

pub const MUTATING_STRATEGY: Strategy = Strategy {
    resource: "mutatingwebhookconfigurations.admissionregistration.k8s.io",
    default: |_, object| default(object),
    validate: |_, object, errors| validate(object, true, errors),
    validate_expressions: |_, old, new, effort, errors| {
        compilation::check_webhooks(old, new, effort, errors)
    },
    columns: COLUMNS,
    generation: true,
    unconditional_update: false,
    unqualified_finalizers: true,
    ..Strategy::NONE
};

pub const VALIDATING_STRATEGY: Strategy = Strategy {
    resource: "validatingwebhookconfigurations.admissionregistration.k8s.io",
    validate: |_, object, errors| validate(object, false, errors),
    ..MUTATING_STRATEGY
};

const COLUMNS: &[Column] = &[
    Column::NAME,
    Column::integer("Webhooks", "The number of webhooks.", |object| {
        cells::count(&object["webhooks"])
    }),
    Column::AGE,
];

const REVIEW_VERSIONS: [&str; 2] = ["v1", "v1beta1"];
pub(crate) const FAILURE_POLICIES: [&str; 2] = ["Fail", "Ignore"];
pub(crate) const MATCH_POLICIES: [&str; 2] = ["Equivalent", "Exact"];
const SIDE_EFFECTS: [&str; 2] = ["None", "NoneOnDryRun"];
const OPERATIONS: [&str; 5] = ["*", "CONNECT", "CREATE", "DELETE", "UPDATE"];
const SCOPES: [&str; 3] = ["*", "Cluster", "Namespaced"];
const CONDITIONS_MAX: usize = 64;

fn default(value: &mut Value) {
    let mutating = value["kind"] == "MutatingWebhookConfiguration";
    for hook in items_mut(value, "webhooks") {
        set(hook, "failurePolicy", json!("Fail"));
        set(hook, "matchPolicy", json!("Equivalent"));
        set(hook, "timeoutSeconds", json!(10));
        set(hook, "namespaceSelector", json!({}));
        set(hook, "objectSelector", json!({}));
        if mutating {
            set(hook, "reinvocationPolicy", json!("Never"));
        }
        for rule in items_mut(hook, "rules") {
            set(rule, "scope", json!("*"));
        }
        if hook["clientConfig"]["service"].is_object() {
            set(object_mut(object_mut(hook, "clientConfig"), "service"), "port", json!(443));
        }
    }
}

fn validate(value: &Value, mutating: bool, errors: &mut FieldErrors) {
    let mut seen = BTreeSet::new();
    for (index, hook) in items(value, "webhooks").iter().enumerate() {
        let path = format!("webhooks[{index}]");
        validate_webhook(hook, mutating, &path, errors);
        validate_review_versions(hook, &path, errors);
        let name = text(hook, "name");
        if !name.is_empty() && !seen.insert(name) {
            errors.duplicate(format!("{path}.name"), &hook["name"]);
        }
    }
}

fn validate_webhook(hook: &Value, mutating: bool, path: &str, errors: &mut FieldErrors) {
    validate_fully_qualified_name(text(hook, "name"), &child_path(path, "name"), errors);
    for (index, rule) in items(hook, "rules").iter().enumerate() {
        validate_rule(rule, &format!("{path}.rules[{index}]"), errors);
    }
    optional_one_of(hook, "failurePolicy", path, &FAILURE_POLICIES, errors);
    optional_one_of(hook, "matchPolicy", path, &MATCH_POLICIES, errors);
    match text(hook, "sideEffects") {
        "" if hook["sideEffects"].is_null() => errors.required(
            child_path(path, "sideEffects"),
            &format!("must specify one of {}", SIDE_EFFECTS.join(", ")),
        ),
        effects => one_of(&child_path(path, "sideEffects"), effects, &SIDE_EFFECTS, errors),
    }
    let seconds = &hook["timeoutSeconds"];
    if seconds.as_i64().is_some_and(|seconds| !(1..=30).contains(&seconds)) {
        let detail = "the timeout value must be between 1 and 30 seconds";
        errors.invalid(child_path(path, "timeoutSeconds"), seconds, detail);
    }
    validate_selectors(hook, path, errors);
    if mutating {
        optional_one_of(hook, "reinvocationPolicy", path, &["IfNeeded", "Never"], errors);
    }
    validate_client_config(&hook["clientConfig"], &child_path(path, "clientConfig"), errors);
    validate_match_conditions(hook, path, errors);
}

pub(crate) fn validate_selectors(value: &Value, path: &str, errors: &mut FieldErrors) {
    for field in ["namespaceSelector", "objectSelector"]
        .into_iter()
        .filter(|field| value[*field].is_object())
    {
        labels::validate_selector(&value[field], &child_path(path, field), errors);
    }
}

/// Validates a domain name with at least three labels.
fn validate_fully_qualified_name(name: &str, path: &str, errors: &mut FieldErrors) {
    if name.is_empty() {
        errors.required(path, "");
        return;
    }
    let details = names::subdomain(name);
    if !details.is_empty() {
        invalid_each(path, name, details, errors);
    } else if name.split('.').count() < 3 {
        errors.invalid_text(
            path,
            name,
            "should be a domain with at least three segments separated by dots",
        );
    }
}

/// Validates a webhook's `clientConfig`.
pub(crate) fn validate_client_config(client: &Value, path: &str, errors: &mut FieldErrors) {
    let url = &client["url"];
    let service = &client["service"];
    if url.is_string() == service.is_object() {
        errors.required(path, "exactly one of url or service is required");
    } else if let Some(url) = url.as_str() {
        validate_url(url, &child_path(path, "url"), errors);
    } else {
        validate_service(service, &child_path(path, "service"), errors);
    }
}

fn validate_url(url: &str, path: &str, errors: &mut FieldErrors) {
    const FORM: &str = "; desired format: https://host[/path]";
    let Some((scheme, rest)) = url.split_once("://") else {
        errors.invalid_text(path, "", &format!("'https' is the only allowed URL scheme{FORM}"));
        return;
    };
    if scheme != "https" {
        errors.invalid_text(path, scheme, &format!("'https' is the only allowed URL scheme{FORM}"));
    }
    let (rest, fragment) =
        rest.split_once('#').map_or((rest, ""), |(rest, fragment)| (rest, fragment));
    let (rest, query) = rest.split_once('?').map_or((rest, ""), |(rest, query)| (rest, query));
    let host = rest.split('/').next().unwrap_or_default();
    let (user, host) = host.rsplit_once('@').map_or(("", host), |(user, host)| (user, host));
    if host.is_empty() {
        errors.invalid_text(path, host, &format!("host must be specified{FORM}"));
    }
    if !user.is_empty() {
        errors.invalid_text(
            path,
            user,
            &format!("user information is not permitted in the URL{FORM}"),
        );
    }
    if !fragment.is_empty() {
        errors.invalid_text(
            path,
            fragment,
            &format!("fragments are not permitted in the URL{FORM}"),
        );
    }
    if !query.is_empty() {
        errors.invalid_text(
            path,
            query,
            &format!("query parameters are not permitted in the URL{FORM}"),
        );
    }
}

fn validate_service(service: &Value, path: &str, errors: &mut FieldErrors) {
    if text(service, "name").is_empty() {
        errors.required(child_path(path, "name"), "service name is required");
    }
    if text(service, "namespace").is_empty() {
        errors.required(child_path(path, "namespace"), "service namespace is required");
    }
    if number(service, "port") != 0 || service["port"] == 0 {
        let port = number(service, "port");
        if !(1..=65_535).contains(&port) {
            let detail = "port is not valid: must be between 1 and 65535, inclusive";
            errors.invalid(child_path(path, "port"), &port.into(), detail);
        }
    }
    let Some(entry) = service["path"].as_str().filter(|entry| !entry.is_empty()) else { return };
    let field = child_path(path, "path");
    if !entry.starts_with('/') {
        errors.invalid_text(field.as_str(), entry, "must start with a '/'");
        return;
    }
    if entry == "/" {
        return;
    }
    let steps = entry[1..].strip_suffix('/').unwrap_or(&entry[1..]);
    for (index, step) in steps.split('/').enumerate() {
        if step.is_empty() {
            errors.invalid_text(
                field.as_str(),
                entry,
                &format!("segment[{index}] may not be empty"),
            );
            continue;
        }
        for detail in names::subdomain(step) {
            errors.invalid_text(field.as_str(), entry, &format!("segment[{index}]: {detail}"));
        }
    }
}

fn validate_review_versions(hook: &Value, path: &str, errors: &mut FieldErrors) {
    let field = child_path(path, "admissionReviewVersions");
    let versions = texts(hook, "admissionReviewVersions");
    if versions.is_empty() {
        errors.required(field, &format!("must specify one of {}", REVIEW_VERSIONS.join(", ")));
        return;
    }
    let mut seen = BTreeSet::new();
    for (index, version) in versions.iter().enumerate() {
        let field = format!("{field}[{index}]");
        if seen.insert(*version) {
            invalid_each(&field, version, names::label_1035(version), errors);
        } else {
            errors.invalid_text(field, version, "duplicate version");
        }
    }
    if !versions.iter().any(|version| REVIEW_VERSIONS.contains(version)) {
        let detail = format!("must include at least one of {}", REVIEW_VERSIONS.join(", "));
        errors.invalid(field, &hook["admissionReviewVersions"], &detail);
    }
}

/// Validates the operations, groups, versions and resources of a rule.
pub(crate) fn validate_rule(rule: &Value, path: &str, errors: &mut FieldErrors) {
    let several = |field: &str, star: &str| {
        let list = texts(rule, field);
        list.len() > 1 && list.contains(&star)
    };
    let operations = texts(rule, "operations");
    if operations.is_empty() {
        errors.required(child_path(path, "operations"), "");
    }
    if several("operations", "*") {
        let detail = "if '*' is present, must not specify other operations";
        errors.invalid(child_path(path, "operations"), &rule["operations"], detail);
    }
    for (index, operation) in operations.into_iter().enumerate() {
        one_of(&format!("{path}.operations[{index}]"), operation, &OPERATIONS, errors);
    }
    for (field, what) in [("apiGroups", "API groups"), ("apiVersions", "API versions")] {
        if items(rule, field).is_empty() {
            errors.required(child_path(path, field), "");
        }
        if several(field, "*") {
            let detail = format!("if '*' is present, must not specify other {what}");
            errors.invalid(child_path(path, field), &rule[field], &detail);
        }
    }
    for (index, version) in texts(rule, "apiVersions").into_iter().enumerate() {
        if version.is_empty() {
            errors.required(format!("{path}.apiVersions[{index}]"), "");
        }
    }
    validate_resources(rule, &child_path(path, "resources"), errors);
    optional_one_of(rule, "scope", path, &SCOPES, errors);
}

fn validate_resources(rule: &Value, path: &str, errors: &mut FieldErrors) {
    let resources = texts(rule, "resources");
    if resources.is_empty() {
        errors.required(path, "");
    }
    let mut whole = BTreeSet::new();
    let mut every = BTreeSet::new();
    let mut plain = false;
    for (index, both) in resources.iter().enumerate() {
        let field = format!("{path}[{index}]");
        if both.is_empty() {
            errors.required(field, "");
            continue;
        }
        let Some((resource, part)) = both.split_once('/') else {
            plain = *both != "*";
            continue;
        };
        if whole.contains(resource) {
            let detail = format!("if '{resource}/*' is present, must not specify {both}");
            errors.invalid_text(field.as_str(), both, &detail);
        }
        if every.contains(part) {
            errors.invalid_text(
                field,
                both,
                &format!("if '*/{part}' is present, must not specify {both}"),
            );
        }
        if part == "*" {
            whole.insert(resource);
        }
        if resource == "*" {
            every.insert(part);
        }
    }
    if resources.len() > 1 && resources.contains(&"*/*") {
        errors.invalid(
            path,
            &rule["resources"],
            "if '*/*' is present, must not specify other resources",
        );
    }
    if resources.contains(&"*") && plain {
        let detail = "if '*' is present, must not specify other resources without subresources";
        errors.invalid(path, &rule["resources"], detail);
    }
}

pub(crate) fn validate_match_conditions(value: &Value, path: &str, errors: &mut FieldErrors) {
    let field = child_path(path, "matchConditions");
    let list = items(value, "matchConditions");
    if list.len() > CONDITIONS_MAX {
        errors.too_many(field.as_str(), list.len() as u64, CONDITIONS_MAX as u64);
    }
    let mut seen = BTreeSet::new();
    for (index, condition) in list.iter().enumerate() {
        let path = format!("{field}[{index}]");
        if text(condition, "expression").trim().is_empty() {
            errors.required(child_path(&path, "expression"), "");
        }
        require_name(condition, "name", &path, names::qualified, errors);
        let name = text(condition, "name");
        if !name.is_empty() && !seen.insert(name) {
            errors.duplicate(child_path(&path, "name"), &condition["name"]);
        }
    }
}
