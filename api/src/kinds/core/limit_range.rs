//! LimitRange: bounds and defaults for the resources of pods, containers and claims in a namespace.
use crate::kinds::field_setters::{items_mut, object_mut, set};
use crate::kinds::strategy::Strategy;
use crate::quantity::thousandths;
use crate::unstructured::{items, text};
use crate::validation::checks::{entries, invalid_each};
use crate::validation::errors::FieldErrors;
use crate::validation::{names, resources};
use serde_json::Value;
use std::collections::BTreeSet;

pub const STRATEGY: Strategy = Strategy {
    resource: "limitranges",
    default: |_, object| default(object),
    validate: |_, object, errors| validate(&object["spec"], errors),
    create_on_update: true,
    ..Strategy::NONE
};

fn default(value: &mut Value) {
    for item in items_mut(object_mut(value, "spec"), "limits") {
        if item["type"] != "Container" {
            continue;
        }
        for (from, to) in
            [("max", "default"), ("default", "defaultRequest"), ("min", "defaultRequest")]
        {
            let Some(amounts) = item[from].as_object().cloned() else { continue };
            let target = object_mut(item, to);
            for (name, amount) in amounts {
                set(target, &name, amount);
            }
        }
    }
}

fn validate(spec: &Value, errors: &mut FieldErrors) {
    let mut seen = BTreeSet::new();
    for (index, limit) in items(spec, "limits").iter().enumerate() {
        let path = format!("spec.limits[{index}]");
        let kind = text(limit, "type");
        let details = names::qualified(kind);
        let valid = details.is_empty();
        invalid_each(&format!("{path}.type"), kind, details, errors);
        if valid
            && !kind.contains('/')
            && !matches!(kind, "Pod" | "Container" | "PersistentVolumeClaim")
        {
            let detail = "must be a standard limit type or fully qualified";
            errors.invalid_text(format!("{path}.type"), kind, detail);
        }
        if !seen.insert(kind) {
            errors.duplicate(format!("{path}.type"), &limit["type"]);
        }
        validate_resource_names(limit, kind, &path, errors);
        validate_bounds(limit, &path, errors);
    }
}

fn validate_resource_names(limit: &Value, kind: &str, path: &str, errors: &mut FieldErrors) {
    for list in ["max", "min", "default", "defaultRequest", "maxLimitRequestRatio"] {
        if kind == "Pod" && matches!(list, "default" | "defaultRequest") {
            if entries(limit, list).next().is_some() {
                errors.forbidden(
                    format!("{path}.{list}"),
                    "may not be specified when `type` is 'Pod'",
                );
            }
            continue;
        }
        for (resource, _) in entries(limit, list) {
            let path = format!("{path}.{list}[{resource}]");
            if matches!(kind, "Pod" | "Container") {
                resources::validate_container_resource_name(resource, &path, errors);
            } else {
                invalid_each(&path, resource, names::qualified(resource), errors);
            }
        }
    }
    if kind == "PersistentVolumeClaim"
        && limit["min"]["storage"].is_null()
        && limit["max"]["storage"].is_null()
    {
        let detail =
            "either minimum or maximum storage value is required, but neither was provided";
        errors.required(format!("{path}.limits"), detail);
    }
}

/// Checks that the minimum does not exceed the maximum, and that the defaults lie between them.
fn validate_bounds(limit: &Value, path: &str, errors: &mut FieldErrors) {
    let lists = ["max", "min", "default", "defaultRequest", "maxLimitRequestRatio"];
    let resources: BTreeSet<&str> =
        lists.iter().flat_map(|list| entries(limit, list)).map(|(resource, _)| resource).collect();
    for resource in resources {
        let of = |list: &str| limit[list][resource].as_str();
        let mut above = |over: &str, under: &str, field: &str, labels: [&str; 2]| {
            if let (Some(high), Some(low)) = (of(over), of(under))
                && thousandths(high) > thousandths(low)
            {
                let detail =
                    format!("{} value {high} is greater than {} value {low}", labels[0], labels[1]);
                let shown = of(field).unwrap_or_default();
                errors.invalid_text(format!("{path}.{field}[{resource}]"), shown, &detail);
            }
        };
        above("min", "max", "min", ["min", "max"]);
        above("min", "defaultRequest", "defaultRequest", ["min", "default request"]);
        above("defaultRequest", "max", "defaultRequest", ["default request", "max"]);
        above("defaultRequest", "default", "defaultRequest", ["default request", "default limit"]);
        above("min", "default", "default", ["min", "default"]);
        above("default", "max", "default", ["default", "max"]);
        if let Some(ratio) = of("maxLimitRequestRatio")
            && thousandths(ratio) < 1_000
        {
            let detail = format!("ratio {ratio} is less than 1");
            errors.invalid_text(format!("{path}.maxLimitRequestRatio[{resource}]"), ratio, &detail);
        }
    }
}
