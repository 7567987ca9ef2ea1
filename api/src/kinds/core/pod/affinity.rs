//! Validates a pod's affinity, tolerations, topology spread constraints and node selectors.
use crate::kinds::field_setters::items_mut;
use crate::unstructured::{items, text};
use crate::validation::checks::{child_path, invalid_each, number, one_of, optional_one_of, texts};
use crate::validation::errors::FieldErrors;
use crate::validation::{labels, names};
use model::limits::POD_TOPOLOGY_RULES_MAX;
use serde_json::{Value, json};
use std::collections::BTreeSet;

const REQUIRED: &str = "requiredDuringSchedulingIgnoredDuringExecution";
const PREFERRED: &str = "preferredDuringSchedulingIgnoredDuringExecution";
const EFFECTS: [&str; 3] = ["NoSchedule", "PreferNoSchedule", "NoExecute"];

pub(crate) fn validate(affinity: &Value, path: &str, errors: &mut FieldErrors) {
    let nodes = &affinity["nodeAffinity"];
    if nodes.is_object() {
        let path = child_path(path, "nodeAffinity");
        if nodes[REQUIRED].is_object() {
            validate_node_selector(&nodes[REQUIRED], &child_path(&path, REQUIRED), errors);
        }
        for (index, term) in items(nodes, PREFERRED).iter().enumerate() {
            let path = format!("{path}.{PREFERRED}[{index}]");
            validate_weight(term, &path, errors);
            validate_node_term(&term["preference"], &child_path(&path, "preference"), errors);
        }
    }
    for field in ["podAffinity", "podAntiAffinity"] {
        let pods = &affinity[field];
        let path = child_path(path, field);
        for (index, term) in items(pods, REQUIRED).iter().enumerate() {
            validate_pod_term(term, &format!("{path}.{REQUIRED}[{index}]"), errors);
        }
        for (index, term) in items(pods, PREFERRED).iter().enumerate() {
            let path = format!("{path}.{PREFERRED}[{index}]");
            validate_weight(term, &path, errors);
            validate_pod_term(
                &term["podAffinityTerm"],
                &child_path(&path, "podAffinityTerm"),
                errors,
            );
        }
    }
}

fn validate_weight(term: &Value, path: &str, errors: &mut FieldErrors) {
    let weight = number(term, "weight");
    if !(1..=100).contains(&weight) {
        errors.invalid(child_path(path, "weight"), &weight.into(), "must be in the range 1-100");
    }
}

pub(crate) fn validate_node_selector(selector: &Value, path: &str, errors: &mut FieldErrors) {
    let terms = items(selector, "nodeSelectorTerms");
    let path = child_path(path, "nodeSelectorTerms");
    if terms.is_empty() {
        errors.required(path, "must have at least one node selector term");
        return;
    }
    for (index, term) in terms.iter().enumerate() {
        let path = format!("{path}[{index}]");
        validate_node_term(term, &path, errors);
        // Only a preferred term may have other values than those of labels.
        for (index, requirement) in items(term, "matchExpressions").iter().enumerate() {
            for (at, value) in texts(requirement, "values").into_iter().enumerate() {
                let field = format!("{path}.matchExpressions[{index}].values[{at}]");
                invalid_each(&field, value, names::label_value(value), errors);
            }
        }
    }
}

fn validate_node_term(term: &Value, path: &str, errors: &mut FieldErrors) {
    for (index, requirement) in items(term, "matchExpressions").iter().enumerate() {
        let path = format!("{path}.matchExpressions[{index}]");
        let key = text(requirement, "key");
        let values = texts(requirement, "values");
        match text(requirement, "operator") {
            "In" | "NotIn" if values.is_empty() => {
                errors.required(
                    child_path(&path, "values"),
                    "must be specified when `operator` is 'In' or 'NotIn'",
                );
            }
            "Exists" | "DoesNotExist" if !values.is_empty() => {
                let detail = "may not be specified when `operator` is 'Exists' or 'DoesNotExist'";
                errors.forbidden(child_path(&path, "values"), detail);
            }
            "Gt" | "Lt" if values.len() != 1 => {
                let detail = "must be specified single value when `operator` is 'Lt' or 'Gt'";
                errors.required(child_path(&path, "values"), detail);
            }
            "In" | "NotIn" | "Exists" | "DoesNotExist" | "Gt" | "Lt" => {}
            other => errors.invalid_text(
                child_path(&path, "operator"),
                other,
                "not a valid selector operator",
            ),
        }
        invalid_each(&child_path(&path, "key"), key, names::qualified(key), errors);
    }
    for (index, requirement) in items(term, "matchFields").iter().enumerate() {
        validate_node_field(requirement, &format!("{path}.matchFields[{index}]"), errors);
    }
}

fn validate_node_field(requirement: &Value, path: &str, errors: &mut FieldErrors) {
    let key = text(requirement, "key");
    let values = texts(requirement, "values");
    match text(requirement, "operator") {
        "In" | "NotIn" if values.len() != 1 => {
            let detail =
                "must be only one value when `operator` is 'In' or 'NotIn' for node field selector";
            errors.required(child_path(path, "values"), detail);
        }
        "In" | "NotIn" => {}
        other => errors.invalid_text(
            child_path(path, "operator"),
            other,
            "not a valid selector operator",
        ),
    }
    if key == "metadata.name" {
        for (index, value) in values.into_iter().enumerate() {
            invalid_each(
                &format!("{path}.values[{index}]"),
                value,
                names::subdomain(value),
                errors,
            );
        }
    } else {
        errors.invalid_text(child_path(path, "key"), key, "not a valid field selector key");
    }
}

fn validate_pod_term(term: &Value, path: &str, errors: &mut FieldErrors) {
    for field in
        ["labelSelector", "namespaceSelector"].into_iter().filter(|field| term[*field].is_object())
    {
        labels::validate_selector(&term[field], &child_path(path, field), errors);
    }
    for space in texts(term, "namespaces") {
        invalid_each(&child_path(path, "namespace"), space, names::label(space), errors);
    }
    validate_label_keys(term, path, errors);
    let key = text(term, "topologyKey");
    if key.is_empty() {
        errors.required(child_path(path, "topologyKey"), "can not be empty");
    }
    invalid_each(&child_path(path, "topologyKey"), key, names::qualified(key), errors);
}

pub(crate) fn validate_toleration(toleration: &Value, path: &str, errors: &mut FieldErrors) {
    let key = text(toleration, "key");
    let operator = text(toleration, "operator");
    let effect = text(toleration, "effect");
    let value = text(toleration, "value");
    if !key.is_empty() {
        invalid_each(&child_path(path, "key"), key, names::qualified(key), errors);
    } else if operator != "Exists" {
        let detail = "operator must be Exists when `key` is empty, which means \"match all values \
            and all keys\"";
        errors.invalid_text(child_path(path, "operator"), operator, detail);
    }
    if toleration["tolerationSeconds"].is_number() && effect != "NoExecute" {
        let detail = "effect must be 'NoExecute' when `tolerationSeconds` is set";
        errors.invalid_text(child_path(path, "effect"), effect, detail);
    }
    match operator {
        "" | "Equal" => {
            invalid_each(&child_path(path, "operator"), value, names::label_value(value), errors)
        }
        "Exists" if !value.is_empty() => {
            errors.invalid(
                child_path(path, "operator"),
                toleration,
                "value must be empty when `operator` is 'Exists'",
            );
        }
        // `feature_gates` refuses `Lt` and `Gt`, unless the stored object has one.
        "Exists" | "Lt" | "Gt" => {}
        other => one_of(&child_path(path, "operator"), other, &["Equal", "Exists"], errors),
    }
    optional_one_of(toleration, "effect", path, &EFFECTS, errors);
}

pub(crate) fn validate_topology_spread(spec: &Value, path: &str, errors: &mut FieldErrors) {
    let mut seen = BTreeSet::new();
    for (index, constraint) in items(spec, "topologySpreadConstraints").iter().enumerate() {
        let path = format!("{path}.topologySpreadConstraints[{index}]");
        validate_spread_constraint(constraint, &path, errors);
        let pair = (text(constraint, "topologyKey"), text(constraint, "whenUnsatisfiable"));
        if !seen.insert(pair) {
            let shown = format!("{{{}, {}}}", pair.0, pair.1);
            errors.duplicate(format!("{path}.{{topologyKey, whenUnsatisfiable}}"), &shown.into());
        }
    }
}

fn validate_spread_constraint(constraint: &Value, path: &str, errors: &mut FieldErrors) {
    let skew = number(constraint, "maxSkew");
    if skew <= 0 {
        errors.invalid(child_path(path, "maxSkew"), &skew.into(), "must be greater than zero");
    }
    if text(constraint, "topologyKey").is_empty() {
        errors.required(child_path(path, "topologyKey"), "can not be empty");
    }
    let when = text(constraint, "whenUnsatisfiable");
    one_of(
        &child_path(path, "whenUnsatisfiable"),
        when,
        &["DoNotSchedule", "ScheduleAnyway"],
        errors,
    );
    if let Some(domains) = constraint["minDomains"].as_i64() {
        if domains <= 0 {
            errors.invalid(
                child_path(path, "minDomains"),
                &domains.into(),
                "must be greater than zero",
            );
        }
        if when != "DoNotSchedule" {
            let detail =
                format!("can only use minDomains if whenUnsatisfiable=DoNotSchedule, not {when}");
            errors.invalid(child_path(path, "minDomains"), &domains.into(), &detail);
        }
    }
    for field in ["nodeAffinityPolicy", "nodeTaintsPolicy"] {
        optional_one_of(constraint, field, path, &["Honor", "Ignore"], errors);
    }
    if !constraint["labelSelector"].is_null() {
        labels::validate_selector(
            &constraint["labelSelector"],
            &child_path(path, "labelSelector"),
            errors,
        );
    }
    validate_label_keys(constraint, path, errors);
}

/// Validates `matchLabelKeys` and `mismatchLabelKeys` of an affinity term or a spread constraint.
fn validate_label_keys(rule: &Value, path: &str, errors: &mut FieldErrors) {
    for field in ["matchLabelKeys", "mismatchLabelKeys"] {
        let keys = texts(rule, field);
        if !keys.is_empty() && rule["labelSelector"].is_null() {
            errors.forbidden(
                child_path(path, field),
                "must not be specified when labelSelector is not set",
            );
            continue;
        }
        for (index, key) in keys.into_iter().enumerate() {
            invalid_each(&format!("{path}.{field}[{index}]"), key, names::qualified(key), errors);
        }
    }
    let mismatched = BTreeSet::from_iter(texts(rule, "mismatchLabelKeys"));
    for (index, key) in texts(rule, "matchLabelKeys").into_iter().enumerate() {
        if mismatched.contains(key) {
            let detail = "exists in both matchLabelKeys and mismatchLabelKeys";
            errors.invalid_text(format!("{path}.matchLabelKeys[{index}]"), key, detail);
        }
    }
}

/// The checks of a new pod's affinity terms and spread constraints. A stored pod that fails them
/// can still be updated.
pub(crate) fn validate_create(pod: &Value, errors: &mut FieldErrors) {
    let constraints = items(&pod["spec"], "topologySpreadConstraints").iter().enumerate();
    let mut rules: Vec<_> = constraints
        .map(|(index, rule)| (format!("spec.topologySpreadConstraints[{index}]"), rule))
        .collect();
    for field in ["podAffinity", "podAntiAffinity"] {
        let terms = |list| items(&pod["spec"]["affinity"][field], list).iter().enumerate();
        let path = |list, index| format!("spec.affinity.{field}.{list}[{index}]");
        rules.extend(terms(REQUIRED).map(|(index, term)| (path(REQUIRED, index), term)));
        rules.extend(terms(PREFERRED).map(|(index, term)| {
            (path(PREFERRED, index) + ".podAffinityTerm", &term["podAffinityTerm"])
        }));
    }
    if let Some((path, _)) = rules.get(POD_TOPOLOGY_RULES_MAX)
        && errors.has_own_rules()
    {
        let detail = format!(
            "a pod may have at most {POD_TOPOLOGY_RULES_MAX} pod affinity terms and spread \
             constraints"
        );
        return errors.forbidden(path.clone(), &detail);
    }
    for (path, rule) in rules {
        let selector = &rule["labelSelector"];
        let labels = &pod["metadata"]["labels"];
        let is_own =
            |entry: &&Value| requirement(labels, text(entry, "key"), "In").as_ref() != Some(entry);
        let own = items(selector, "matchExpressions").iter().filter(is_own);
        let in_expressions: BTreeSet<_> = own.map(|entry| text(entry, "key")).collect();
        for (index, key) in texts(rule, "matchLabelKeys").into_iter().enumerate() {
            let selected = in_expressions.contains(key) || selector["matchLabels"][key].is_string();
            // A key that is not among the pod's labels has no effect.
            if selected && labels[key].is_string() {
                errors.invalid_text(
                    format!("{path}[{index}]"),
                    key,
                    "exists in both matchLabelKeys and labelSelector",
                );
            }
        }
    }
}

/// Adds a new pod's values of `matchLabelKeys` and `mismatchLabelKeys` to the selectors beside them
/// (KEP-3633). kube-scheduler reads only the selectors. A copy of a pod gets none twice.
pub(super) fn merge_label_keys(pod: &mut Value) {
    if pod["spec"]["affinity"].is_null() && pod["spec"]["topologySpreadConstraints"].is_null() {
        return;
    }
    let labels = pod["metadata"]["labels"].clone();
    let mut rules_left = 0..POD_TOPOLOGY_RULES_MAX;
    let mut merge = |rule: &mut Value| {
        if rules_left.next().is_some() && rule["labelSelector"].is_object() {
            merge_into_selector(rule, &labels);
        }
    };
    items_mut(&mut pod["spec"], "topologySpreadConstraints").for_each(&mut merge);
    for pointer in ["/spec/affinity/podAffinity", "/spec/affinity/podAntiAffinity"] {
        let Some(terms) = pod.pointer_mut(pointer) else { continue };
        items_mut(terms, REQUIRED).for_each(&mut merge);
        items_mut(terms, PREFERRED)
            .filter_map(|one| one.get_mut("podAffinityTerm"))
            .for_each(&mut merge);
    }
}

fn merge_into_selector(rule: &mut Value, labels: &Value) {
    let mut expressions = items(&rule["labelSelector"], "matchExpressions").to_vec();
    let mut known: BTreeSet<_> = expressions.iter().map(Value::to_string).collect();
    for (field, operator) in [("matchLabelKeys", "In"), ("mismatchLabelKeys", "NotIn")] {
        let keys = texts(rule, field).into_iter();
        let added = keys.filter_map(|key| requirement(labels, key, operator));
        expressions.extend(added.filter(|one| known.insert(one.to_string())));
    }
    if !expressions.is_empty() {
        rule["labelSelector"]["matchExpressions"] = expressions.into();
    }
}

/// The labels are not validated yet, so a long value is left out.
fn requirement(labels: &Value, key: &str, operator: &str) -> Option<Value> {
    let value = labels[key].as_str().filter(|value| value.len() <= 63)?;
    Some(json!({"key": key, "operator": operator, "values": [value]}))
}
