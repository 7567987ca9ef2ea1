//! Role: a set of RBAC permissions in one namespace. ClusterRole is the same for the whole cluster.
use crate::kinds::strategy::Strategy;
use crate::unstructured::items;
use crate::validation::errors::FieldErrors;
use crate::validation::{labels, names};
use serde_json::Value;

pub const STRATEGY: Strategy = Strategy {
    resource: "roles.rbac.authorization.k8s.io",
    validate_name: |_, name| names::path_segment(name),
    validate: |_, role, errors| validate_rules(role, true, errors),
    create_on_update: true,
    ..Strategy::NONE
};

pub const CLUSTER_STRATEGY: Strategy = Strategy {
    resource: "clusterroles.rbac.authorization.k8s.io",
    validate: |_, role, errors| {
        validate_rules(role, false, errors);
        validate_aggregation_rule(role, errors);
    },
    ..STRATEGY
};

/// The rules of a Role or ClusterRole.
fn validate_rules(value: &Value, namespaced: bool, errors: &mut FieldErrors) {
    for (index, rule) in items(value, "rules").iter().enumerate() {
        let path = format!("rules[{index}]");
        let empty = |field_name: &str| items(rule, field_name).is_empty();
        if empty("verbs") {
            errors.required(format!("{path}.verbs"), "verbs must contain at least one value");
        }
        if !empty("nonResourceURLs") {
            let field = format!("{path}.nonResourceURLs");
            let urls = &rule["nonResourceURLs"];
            if namespaced {
                errors.invalid(
                    field.as_str(),
                    urls,
                    "namespaced rules cannot apply to non-resource URLs",
                );
            }
            if ["apiGroups", "resources", "resourceNames"]
                .into_iter()
                .any(|field_name| !empty(field_name))
            {
                errors.invalid(
                    field,
                    urls,
                    "rules cannot apply to both regular resources and non-resource URLs",
                );
            }
            continue;
        }
        if empty("apiGroups") {
            errors.required(
                format!("{path}.apiGroups"),
                "resource rules must supply at least one api group",
            );
        }
        if empty("resources") {
            errors.required(
                format!("{path}.resources"),
                "resource rules must supply at least one resource",
            );
        }
    }
}

/// Validates the `aggregationRule` of a ClusterRole.
fn validate_aggregation_rule(value: &Value, errors: &mut FieldErrors) {
    let rule = &value["aggregationRule"];
    if !rule.is_object() {
        return;
    }
    let selectors = items(rule, "clusterRoleSelectors");
    if selectors.is_empty() {
        let detail = "at least one clusterRoleSelector required if aggregationRule is non-nil";
        errors.required("aggregationRule.clusterRoleSelectors", detail);
    }
    for (index, selector) in selectors.iter().enumerate() {
        labels::validate_selector(
            selector,
            &format!("aggregationRule.clusterRoleSelectors[{index}]"),
            errors,
        );
    }
}
