//! Validates a Job's failure policy (KEP-3329, KEP-3850), success policy (KEP-3998), pod
//! replacement policy (KEP-3939) and `managedBy` (KEP-4368).
use crate::unstructured::{items, text};
use crate::validation::checks::{
    invalid_each, invalid_without_value, not_negative, number, one_of,
};
use crate::validation::errors::FieldErrors;
use crate::validation::names;
use serde_json::Value;
use std::collections::BTreeSet;

const RULES_MAX: usize = 20;
const EXIT_CODES_MAX: usize = 255;
const CONDITIONS_MAX: usize = 20;
const MANAGER_BYTES_MAX: usize = 63;
const INDEXES_BYTES_MAX: usize = 64 * 1024;
const ACTIONS: [&str; 4] = ["Count", "FailIndex", "FailJob", "Ignore"];
const OPERATORS: [&str; 2] = ["In", "NotIn"];
const STATUSES: [&str; 3] = ["False", "True", "Unknown"];
const PATH_CHARACTERS: &str = "/-._~%!$&'()*+,;=:";

/// Validates `managedBy`, a name such as `acme.io/foo`.
pub(crate) fn validate_managed_by(spec: &Value, path: &str, errors: &mut FieldErrors) {
    let Some(name) = spec["managedBy"].as_str() else { return };
    let field = format!("{path}.managedBy");
    match name.split_once('/') {
        _ if name.is_empty() => errors.required(field.as_str(), ""),
        Some((host, rest)) if !host.is_empty() && !rest.is_empty() => {
            invalid_each(&field, host, names::subdomain(host), errors);
            if !rest.chars().all(|c| c.is_ascii_alphanumeric() || PATH_CHARACTERS.contains(c)) {
                let detail = "Invalid path (regex used for validation is \
                    '[A-Za-z0-9/\\-._~%!$&'()*+,;=:]+')";
                errors.invalid_text(field.as_str(), rest, detail);
            }
        }
        _ => {
            let detail = "must be a domain-prefixed path (such as \"acme.io/foo\")";
            errors.invalid_text(field.as_str(), name, detail);
        }
    }
    if name.len() > MANAGER_BYTES_MAX {
        errors.too_long(field, MANAGER_BYTES_MAX);
    }
}

/// Validates the failure, success and replacement policies.
pub(crate) fn validate(spec: &Value, path: &str, errors: &mut FieldErrors) {
    let failure = &spec["podFailurePolicy"];
    if !failure.is_null() {
        validate_pod_failure_policy(spec, &format!("{path}.podFailurePolicy.rules"), errors);
    }
    let success = &spec["successPolicy"];
    if !success.is_null() {
        if text(spec, "completionMode") == "Indexed" {
            validate_success_policy(spec, &format!("{path}.successPolicy.rules"), errors);
        } else {
            errors.invalid(
                format!("{path}.successPolicy"),
                success,
                "requires indexed completion mode",
            );
        }
    }
    if let Some(policy) = spec["podReplacementPolicy"].as_str() {
        let known: &[&str] =
            if failure.is_null() { &["Failed", "TerminatingOrFailed"] } else { &["Failed"] };
        one_of(&format!("{path}.podReplacementPolicy"), policy, known, errors);
    }
}

fn validate_pod_failure_policy(spec: &Value, path: &str, errors: &mut FieldErrors) {
    let rules = items(&spec["podFailurePolicy"], "rules");
    validate_max_items(rules, path, RULES_MAX, errors);
    let pod = &spec["template"]["spec"];
    let containers: BTreeSet<&str> = ["containers", "initContainers"]
        .into_iter()
        .flat_map(|list| items(pod, list))
        .map(|container| text(container, "name"))
        .collect();
    for (index, rule) in rules.iter().enumerate() {
        let path = format!("{path}[{index}]");
        let field = format!("{path}.action");
        match text(rule, "action") {
            "FailIndex" if spec["backoffLimitPerIndex"].is_null() => {
                errors.invalid_text(
                    field,
                    "FailIndex",
                    "requires the backoffLimitPerIndex to be set",
                );
            }
            action => require_one_of(&field, action, &ACTIONS, errors),
        }
        let codes = &rule["onExitCodes"];
        let conditions = items(rule, "onPodConditions");
        if !codes.is_null() {
            validate_exit_codes(codes, &format!("{path}.onExitCodes"), &containers, errors);
        }
        validate_conditions(conditions, &format!("{path}.onPodConditions"), errors);
        match (codes.is_null(), conditions.is_empty()) {
            (false, false) => {
                let detail = "specifying both OnExitCodes and OnPodConditions is not supported";
                invalid_without_value(&path, detail, errors);
            }
            (true, true) => {
                let detail = "specifying one of OnExitCodes and OnPodConditions is required";
                invalid_without_value(&path, detail, errors);
            }
            _ => {}
        }
    }
}

fn validate_exit_codes(
    codes: &Value,
    path: &str,
    containers: &BTreeSet<&str>,
    errors: &mut FieldErrors,
) {
    let operator = text(codes, "operator");
    require_one_of(&format!("{path}.operator"), operator, &OPERATORS, errors);
    if let Some(container) =
        codes["containerName"].as_str().filter(|name| !containers.contains(name))
    {
        let detail = "must be one of the container or initContainer names in the pod template";
        errors.invalid_text(format!("{path}.containerName"), container, detail);
    }
    let field = format!("{path}.values");
    let values = items(codes, "values");
    if values.is_empty() {
        errors.invalid(field.as_str(), &Value::Array(Vec::new()), "at least one value is required");
    }
    validate_max_items(values, &field, EXIT_CODES_MAX, errors);
    let mut seen = BTreeSet::new();
    for (index, value) in values.iter().enumerate() {
        let field = format!("{field}[{index}]");
        let code = value.as_i64().unwrap_or(0);
        if operator == "In" && code == 0 {
            errors.invalid(field.as_str(), value, "must not be 0 for the In operator");
        }
        if !seen.insert(code) {
            errors.duplicate(field, value);
        }
    }
    if !values.iter().map(Value::as_i64).is_sorted() {
        errors.invalid(field, &codes["values"], "must be ordered");
    }
}

fn validate_conditions(patterns: &[Value], path: &str, errors: &mut FieldErrors) {
    validate_max_items(patterns, path, CONDITIONS_MAX, errors);
    for (index, pattern) in patterns.iter().enumerate() {
        let path = format!("{path}[{index}]");
        let kind = text(pattern, "type");
        invalid_each(&format!("{path}.type"), kind, names::qualified(kind), errors);
        require_one_of(&format!("{path}.status"), text(pattern, "status"), &STATUSES, errors);
    }
}

fn validate_success_policy(spec: &Value, path: &str, errors: &mut FieldErrors) {
    let rules = items(&spec["successPolicy"], "rules");
    if rules.is_empty() {
        errors.required(
            path,
            "at least one rules must be specified when the successPolicy is specified",
        );
    }
    validate_max_items(rules, path, RULES_MAX, errors);
    // Missing completions are reported elsewhere.
    let Some(completions) = spec["completions"].as_i64() else { return };
    for (index, rule) in rules.iter().enumerate() {
        validate_success_rule(rule, completions, &format!("{path}[{index}]"), errors);
    }
}

fn validate_success_rule(rule: &Value, completions: i64, path: &str, errors: &mut FieldErrors) {
    let count = &rule["succeededCount"];
    let indexes = rule["succeededIndexes"].as_str();
    if count.is_null() && indexes.is_none() {
        errors
            .required(path, "at least one of succeededCount or succeededIndexes must be specified");
    }
    let mut named = 0;
    if let Some(indexes) = indexes {
        let field = format!("{path}.succeededIndexes");
        if indexes.len() > INDEXES_BYTES_MAX {
            errors.too_long(field.as_str(), INDEXES_BYTES_MAX);
        }
        match count_indexes(indexes, completions) {
            Ok(total) => named = total,
            Err(detail) => errors.invalid_text(
                field,
                indexes,
                &format!("error parsing succeededIndexes: {detail}"),
            ),
        }
    }
    not_negative(rule, path, &["succeededCount"], errors);
    let field = format!("{path}.succeededCount");
    let wanted = number(rule, "succeededCount");
    if wanted > completions {
        let detail = format!(
            "must be less than or equal to {completions} (the number of specified completions)"
        );
        errors.invalid(field.as_str(), count, &detail);
    }
    if indexes.is_some() && wanted > named {
        let detail = format!(
            "must be less than or equal to {named} (the number of indexes in the specified \
             succeededIndexes field)"
        );
        errors.invalid(field, count, &detail);
    }
}

/// Parses a list such as `1,3-5` and counts its indexes, which must be below `end`.
fn count_indexes(text: &str, end: i64) -> Result<i64, String> {
    let mut total = 0;
    let mut last = None;
    for part in text.split(',').filter(|_| !text.is_empty()) {
        if part.matches('-').count() > 1 {
            return Err(format!(
                "the fragment {part:?} violates the requirement that an index interval can have at \
                 most two parts separated by '-'"
            ));
        }
        let (first, until) = match part.split_once('-') {
            None => (parse_index(part, end)?, None),
            Some((first, until)) => (parse_index(first, end)?, Some(parse_index(until, end)?)),
        };
        let before = last.filter(|last| *last >= first).map(|last| (last, first));
        let within = until.filter(|until| first >= *until).map(|until| (first, until));
        if let Some((previous, current)) = within.or(before) {
            return Err(format!("non-increasing order, previous: {previous}, current: {current}"));
        }
        let until = until.unwrap_or(first);
        total += until - first + 1;
        last = Some(until);
    }
    Ok(total)
}

fn parse_index(text: &str, end: i64) -> Result<i64, String> {
    let index: i64 = text
        .parse()
        .map_err(|_| format!("cannot convert string to integer for index: {text:?}"))?;
    if index >= end { Err(format!("too large index: {text:?}")) } else { Ok(index) }
}

/// Validates a required enum value.
fn require_one_of(field: &str, found: &str, known: &[&str], errors: &mut FieldErrors) {
    if found.is_empty() {
        let known: Vec<String> = known.iter().map(|known| format!("{known:?}")).collect();
        errors.required(field, &format!("valid values: [{}]", known.join(" ")));
    } else {
        one_of(field, found, known, errors);
    }
}

fn validate_max_items(list: &[Value], path: &str, max: usize, errors: &mut FieldErrors) {
    if list.len() > max {
        errors.too_many(path, list.len() as u64, max as u64);
    }
}
