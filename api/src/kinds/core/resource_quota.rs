//! ResourceQuota: limits the total usage of a namespace. The module `quota` enforces it.
use crate::kinds::strategy::{QuotaEvaluator, Strategy, SubresourceStrategy};
use crate::table::cells;
use crate::table::column::Column;
use crate::unstructured::{items, text};
use crate::validation::checks::{IMMUTABLE, entries, invalid_each, texts};
use crate::validation::errors::FieldErrors;
use crate::validation::{names, resources};
use serde_json::Value;
use std::collections::BTreeSet;

pub const STRATEGY: Strategy = Strategy {
    resource: "resourcequotas",
    validate: |_, object, errors| validate(&object["spec"], errors),
    validate_update: |_, old, new, errors| validate_update(&old["spec"], &new["spec"], errors),
    subresources: &[SubresourceStrategy {
        validate_update: |_, _, new, errors| validate_status(&new["status"], errors),
        ..SubresourceStrategy::STATUS
    }],
    columns: COLUMNS,
    quota: QuotaEvaluator::CountWithAlias,
    ..Strategy::NONE
};

const COLUMNS: &[Column] = &[
    Column::NAME,
    Column::text("Request", "The usage and quota of requests.", |object, _| {
        usage_cell(object, "requests")
    }),
    Column::text("Limit", "The usage and quota of limits.", |object, _| {
        usage_cell(object, "limits")
    }),
    Column::AGE,
];

/// The standard quota resource names, which need no prefix.
const QUOTA_NAMES: [&str; 18] = [
    "cpu",
    "memory",
    "ephemeral-storage",
    "requests.cpu",
    "requests.memory",
    "requests.storage",
    "requests.ephemeral-storage",
    "limits.cpu",
    "limits.memory",
    "limits.ephemeral-storage",
    "pods",
    "resourcequotas",
    "services",
    "replicationcontrollers",
    "secrets",
    "persistentvolumeclaims",
    "configmaps",
    "services.nodeports",
];
const SCOPES: [&str; 7] = [
    "Terminating",
    "NotTerminating",
    "BestEffort",
    "NotBestEffort",
    "PriorityClass",
    "CrossNamespacePodAffinity",
    "VolumeAttributesClass",
];
/// The resources that a quota with the BestEffort scope may limit.
const BEST_EFFORT: [&str; 1] = ["pods"];

fn validate(spec: &Value, errors: &mut FieldErrors) {
    for (resource, found) in entries(spec, "hard") {
        let path = format!("spec.hard[{resource}]");
        validate_resource_name(resource, &path, errors);
        resources::validate_quantity(resource, found, &path, errors);
    }
    validate_scopes(spec, errors);
    validate_scope_selector(&spec["scopeSelector"], errors);
}

fn validate_resource_name(name: &str, path: &str, errors: &mut FieldErrors) {
    let details = names::qualified(name);
    let known = name.contains('/')
        || QUOTA_NAMES.contains(&name)
        || name == "services.loadbalancers"
        || ["hugepages-", "requests.hugepages-", "limits.hugepages-"]
            .iter()
            .any(|prefix| name.starts_with(prefix));
    let valid = details.is_empty();
    invalid_each(path, name, details, errors);
    if valid && !known {
        errors.invalid_text(path, name, "must be a standard resource for quota");
    }
}

fn validate_scopes(spec: &Value, errors: &mut FieldErrors) {
    let field = "spec.scopes";
    let scopes = texts(spec, "scopes");
    let shown = &spec["scopes"];
    for scope in &scopes {
        if !SCOPES.contains(scope) {
            errors.invalid(field, shown, "unsupported scope");
        }
        for (resource, _) in entries(spec, "hard") {
            let standard = QUOTA_NAMES.contains(&resource);
            if *scope == "BestEffort" && standard && !BEST_EFFORT.contains(&resource) {
                errors.invalid(field, shown, "unsupported scope applied to resource");
            }
        }
    }
    for [one, other] in [["BestEffort", "NotBestEffort"], ["Terminating", "NotTerminating"]] {
        if scopes.contains(&one) && scopes.contains(&other) {
            errors.invalid(field, shown, "conflicting scopes");
        }
    }
}

fn validate_scope_selector(selector: &Value, errors: &mut FieldErrors) {
    for (index, expression) in items(selector, "matchExpressions").iter().enumerate() {
        let path = format!("spec.scopeSelector.matchExpressions[{index}]");
        let scope = text(expression, "scopeName");
        let values = items(expression, "values");
        if !SCOPES.contains(&scope) {
            errors.invalid_text(format!("{path}.scopeName"), scope, "unsupported scope");
        }
        match text(expression, "operator") {
            "In" | "NotIn" if values.is_empty() => errors.required(
                format!("{path}.values"),
                "must be at least one value when `operator` is 'In' or 'NotIn' for scope selector",
            ),
            "Exists" | "DoesNotExist" if !values.is_empty() => errors.invalid(
                format!("{path}.values"),
                &expression["values"],
                "must be no value when `operator` is 'Exist' or 'DoesNotExist' for scope selector",
            ),
            "In" | "NotIn" | "Exists" | "DoesNotExist" => {}
            other => errors.invalid_text(
                format!("{path}.operator"),
                other,
                "not a valid selector operator",
            ),
        }
    }
}

/// The scopes are immutable.
fn validate_update(old: &Value, new: &Value, errors: &mut FieldErrors) {
    let set = |spec: &Value| {
        texts(spec, "scopes").into_iter().map(str::to_owned).collect::<BTreeSet<_>>()
    };
    if set(old) != set(new) {
        errors.invalid("spec.scopes", &new["scopes"], IMMUTABLE);
    }
}

/// Validates `status.hard` and `status.used`.
fn validate_status(status: &Value, errors: &mut FieldErrors) {
    for list in ["hard", "used"] {
        for (resource, found) in entries(status, list) {
            let path = format!("status.{list}[{resource}]");
            validate_resource_name(resource, &path, errors);
            resources::validate_quantity(resource, found, &path, errors);
        }
    }
}

/// Formats used and hard amounts as `cpu: 1/2`. The column `limits` shows limits; the other column
/// shows the rest.
fn usage_cell(value: &Value, column: &str) -> String {
    let hard = value["status"]["hard"].as_object().into_iter().flatten();
    let in_column = hard.filter(|(name, _)| name.starts_with("limits.") == (column == "limits"));
    let used = &value["status"]["used"];
    let shown = in_column.map(|(name, max)| {
        let have = cells::scalar(&used[name.as_str()]).unwrap_or_else(|| "0".into());
        format!("{name}: {have}/{}", cells::scalar(max).unwrap_or_default())
    });
    shown.collect::<Vec<_>>().join(", ")
}
