//! FlowSchema: assigns requests to a priority level (API Priority and Fairness).
use crate::kinds::field_setters::{object_mut, set_if_zero};
use crate::kinds::strategy::{Strategy, SubresourceStrategy};
use crate::table::cells;
use crate::table::column::Column;
use crate::unstructured::{items, text};
use crate::validation::checks::{child_path, invalid_each, number, one_of, require_text, texts};
use crate::validation::errors::FieldErrors;
use crate::validation::names;
use serde_json::{Value, json};
use std::collections::BTreeSet;

pub const STRATEGY: Strategy = Strategy {
    resource: "flowschemas.flowcontrol.apiserver.k8s.io",
    default: |_, object| default(object_mut(object, "spec")),
    validate: |_, object, errors| validate(object, errors),
    subresources: &[SubresourceStrategy {
        validate_update: |_, _, new, errors| validate_status(&new["status"], errors),
        ..SubresourceStrategy::STATUS_WITHOUT_LABELS
    }],
    columns: COLUMNS,
    generation: true,
    ..Strategy::NONE
};

const COLUMNS: &[Column] = &[
    Column::NAME,
    Column::text("PriorityLevel", "The priority level of matching requests.", |object, _| {
        cells::text_or(&object["spec"]["priorityLevelConfiguration"]["name"], "")
    }),
    Column::count(
        "MatchingPrecedence",
        "The order in which flow schemas are tried; the smallest is first.",
        |object| number(&object["spec"], "matchingPrecedence"),
    ),
    Column::text(
        "DistinguisherMethod",
        "The method that divides requests into flows.",
        |object, _| cells::text_or(&object["spec"]["distinguisherMethod"]["type"], "<none>"),
    ),
    Column::AGE,
    Column::text("MissingPL", "Whether the priority level is missing.", |object, _| {
        cells::text_or(&object["status"]["conditions"][0]["status"], "?")
    }),
];

const PRECEDENCE_MAX: i64 = 10_000;
const VERBS: [&str; 9] =
    ["create", "delete", "deletecollection", "get", "list", "patch", "proxy", "update", "watch"];

fn default(spec: &mut Value) {
    set_if_zero(spec, "matchingPrecedence", json!(1_000));
}

fn validate(value: &Value, errors: &mut FieldErrors) {
    let spec = &value["spec"];
    let name = text(&value["metadata"], "name");
    let field = "spec.matchingPrecedence";
    let precedence = number(spec, "matchingPrecedence");
    if precedence <= 0 {
        errors.invalid(field, &precedence.into(), "must be a positive value");
    }
    if precedence > PRECEDENCE_MAX {
        errors.invalid(
            field,
            &precedence.into(),
            &format!("must not be greater than {PRECEDENCE_MAX}"),
        );
    }
    if precedence == 1 && name != "exempt" {
        let detail = "only the schema named 'exempt' may have matchingPrecedence 1";
        errors.invalid(field, &precedence.into(), detail);
    }
    let method = &spec["distinguisherMethod"];
    if method.is_object() && !matches!(text(method, "type"), "ByNamespace" | "ByUser") {
        errors.unsupported("spec.distinguisherMethod.type", method, &["ByNamespace", "ByUser"]);
    }
    let level = &spec["priorityLevelConfiguration"];
    match text(level, "name") {
        "" => errors
            .required("spec.priorityLevelConfiguration.name", "must reference a priority level"),
        name => invalid_each(
            "spec.priorityLevelConfiguration.name",
            name,
            names::subdomain(name),
            errors,
        ),
    }
    for (index, rule) in items(spec, "rules").iter().enumerate() {
        validate_rule(rule, &format!("spec.rules[{index}]"), errors);
    }
}

fn validate_rule(rule: &Value, path: &str, errors: &mut FieldErrors) {
    if items(rule, "subjects").is_empty() {
        errors.required(child_path(path, "subjects"), "subjects must contain at least one value");
    }
    for (index, subject) in items(rule, "subjects").iter().enumerate() {
        validate_subject(subject, &format!("{path}.subjects[{index}]"), errors);
    }
    let resources = items(rule, "resourceRules");
    let others = items(rule, "nonResourceRules");
    if resources.is_empty() && others.is_empty() {
        errors.required(
            path,
            "at least one of resourceRules and nonResourceRules has to be non-empty",
        );
    }
    for (index, rule) in resources.iter().enumerate() {
        let path = format!("{path}.resourceRules[{index}]");
        validate_verbs(rule, &path, errors);
        validate_wildcard_list(
            rule,
            "apiGroups",
            &path,
            ["resource rules must supply at least one api group", "api groups"],
            errors,
        );
        validate_wildcard_list(
            rule,
            "resources",
            &path,
            ["resource rules must supply at least one resource", "resources"],
            errors,
        );
        validate_namespaces(rule, &path, errors);
    }
    for (index, rule) in others.iter().enumerate() {
        let path = format!("{path}.nonResourceRules[{index}]");
        validate_verbs(rule, &path, errors);
        validate_urls(rule, &path, errors);
    }
}

fn validate_subject(subject: &Value, path: &str, errors: &mut FieldErrors) {
    let kinds = [("ServiceAccount", "serviceAccount"), ("User", "user"), ("Group", "group")];
    let kind = text(subject, "kind");
    let Some((_, subject_field)) = kinds.iter().find(|(known, _)| *known == kind) else {
        one_of(&child_path(path, "kind"), kind, &["Group", "ServiceAccount", "User"], errors);
        return;
    };
    let path_of = |field: &str| child_path(path, field);
    if !subject[*subject_field].is_object() {
        errors.required(
            path_of(subject_field),
            &format!("{subject_field} is required when subject kind is '{kind}'"),
        );
    } else if kind == "ServiceAccount" {
        let account =
            require_text(&subject[*subject_field], "name", &path_of(subject_field), errors);
        if !account.is_empty() && account != "*" {
            invalid_each(
                &format!("{path}.{subject_field}.name"),
                account,
                names::subdomain(account),
                errors,
            );
        }
        match text(&subject[*subject_field], "namespace") {
            "" => {
                errors.required(
                    format!("{path}.{subject_field}.namespace"),
                    "must specify namespace for service account",
                );
            }
            space => invalid_each(
                &format!("{path}.{subject_field}.namespace"),
                space,
                names::label(space),
                errors,
            ),
        }
    } else {
        require_text(&subject[*subject_field], "name", &path_of(subject_field), errors);
    }
    for (other, field) in kinds.iter().filter(|(other, _)| *other != kind) {
        if subject[*field].is_object() {
            let detail = format!("{field} is forbidden when subject kind is not '{other}'");
            errors.forbidden(path_of(field), &detail);
        }
    }
}

fn validate_verbs(rule: &Value, path: &str, errors: &mut FieldErrors) {
    let field = child_path(path, "verbs");
    let verbs = texts(rule, "verbs");
    if verbs.is_empty() {
        errors.required(field, "verbs must contain at least one value");
    } else if verbs.contains(&"*") {
        if verbs.len() > 1 {
            errors.invalid(
                field,
                &rule["verbs"],
                "if '*' is present, must not specify other verbs",
            );
        }
    } else if !verbs.iter().all(|verb| VERBS.contains(verb)) {
        errors.unsupported(field, &rule["verbs"], &VERBS);
    }
}

fn validate_wildcard_list(
    rule: &Value,
    field: &str,
    path: &str,
    [missing, others]: [&str; 2],
    errors: &mut FieldErrors,
) {
    let list = texts(rule, field);
    if list.is_empty() {
        errors.required(child_path(path, field), missing);
    } else if list.len() > 1 && list.contains(&"*") {
        let detail = format!("if '*' is present, must not specify other {others}");
        errors.invalid(child_path(path, field), &rule[field], &detail);
    }
}

fn validate_namespaces(rule: &Value, path: &str, errors: &mut FieldErrors) {
    let field = child_path(path, "namespaces");
    let list = texts(rule, "namespaces");
    if list.is_empty() && rule["clusterScope"] != true {
        let detail =
            "resource rules that are not cluster scoped must supply at least one namespace";
        errors.required(field, detail);
    } else if list.contains(&"*") {
        if list.len() > 1 {
            let detail = "if '*' is present, must not specify other namespaces";
            errors.invalid(field, &rule["namespaces"], detail);
        }
    } else {
        for (index, name) in list.into_iter().enumerate() {
            for detail in names::label(name) {
                let detail =
                    format!("each member of this list must be '*' or a DNS-1123 label; {detail}");
                errors.invalid_text(format!("{field}[{index}]"), name, &detail);
            }
        }
    }
}

fn validate_urls(rule: &Value, path: &str, errors: &mut FieldErrors) {
    let field = child_path(path, "nonResourceURLs");
    let list = texts(rule, "nonResourceURLs");
    if list.is_empty() {
        errors.required(field, "nonResourceURLs must contain at least one value");
    } else if list.contains(&"*") {
        if list.len() > 1 {
            let detail = "if '*' is present, must not specify other non-resource URLs";
            errors.invalid(field, &rule["nonResourceURLs"], detail);
        }
    } else {
        for (index, url) in list.into_iter().enumerate() {
            let stars = url.matches('*').count();
            let detail = match url {
                "" => "must not be empty",
                "/" => continue,
                _ if !url.starts_with('/') => "must start with slash",
                _ if url.contains(' ') => "must not contain white-space",
                _ if url.contains("//") => "must not contain double slash",
                _ if stars > 1 || (stars == 1 && !url.ends_with("/*")) => {
                    "wildcard can only do suffix matching"
                }
                _ => continue,
            };
            errors.invalid_text(format!("{field}[{index}]"), url, detail);
        }
    }
}

/// Each condition type may occur only once.
pub(crate) fn validate_status(status: &Value, errors: &mut FieldErrors) {
    let mut seen = BTreeSet::new();
    for (index, condition) in items(status, "conditions").iter().enumerate() {
        let path = format!("status.conditions[{index}]");
        if !seen.insert(text(condition, "type")) {
            errors.duplicate(child_path(&path, "type"), &condition["type"]);
        }
        if text(condition, "type").is_empty() {
            errors.required(child_path(&path, "type"), "must not be empty");
        }
    }
}
