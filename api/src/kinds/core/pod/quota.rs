//! The usage of a pod under a ResourceQuota (Kubernetes: `pkg/quota/v1/evaluator/core/pods.go`).
use crate::kinds::core::pod::resources;
use crate::kinds::core::pod::resources::{amounts, container_limits, container_requests};
use crate::kinds::selectable_fields::SelectableField;
use crate::kinds::strategy::{UsageClasses, UsageEvaluator};
use crate::quantity::{Amounts, Quantity};
use crate::quota::scope::Scope;
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};

pub(super) const EVALUATOR: UsageEvaluator = UsageEvaluator {
    tracks: |name| name == "pods",
    usage,
    matches_scope: Some(matches_scope),
    missing_resources,
    classes: Some(UsageClasses {
        field: USAGE,
        is_finished: |facet| matches!(facet.field("status.phase"), Some("Succeeded" | "Failed")),
    }),
};

/// The requests, limits and overhead of a pod, which determine its usage until it finishes.
pub(super) const USAGE: SelectableField = SelectableField::computed("spec.usage", |pod| {
    let spec = &pod["spec"];
    let mut text = String::new();
    for list in [resources::requests(spec), resources::limits(spec), amounts(&spec["overhead"])] {
        for (name, amount) in list {
            text.extend([&name, "=", &amount.canonical(), ","]);
        }
        text.push(';');
    }
    text
});

/// If a quota limits one of these resources, every container must specify it.
const REQUIRED_RESOURCES: [&str; 6] =
    ["cpu", "limits.cpu", "limits.memory", "memory", "requests.cpu", "requests.memory"];

/// A finished pod uses nothing.
fn usage(value: &Value, total: &mut Amounts) {
    if matches!(value["status"]["phase"].as_str(), Some("Succeeded" | "Failed")) {
        return;
    }
    total.insert("pods".into(), Quantity::of(1));
    let spec = &value["spec"];
    let overhead = amounts(&value["spec"]["overhead"]);
    let mut requests = resources::requests(spec);
    resources::add(&mut requests, &overhead);
    for (name, amount) in requests {
        let plain = matches!(name.as_str(), "cpu" | "memory" | "ephemeral-storage")
            || name.starts_with("hugepages-");
        if plain || name.contains('/') {
            total.insert(format!("requests.{name}"), amount);
        }
        if plain {
            total.insert(name, amount);
        }
    }
    let mut limits = resources::limits(spec);
    let of_limited = overhead.into_iter().filter(|(name, _)| limits.contains_key(name)).collect();
    resources::add(&mut limits, &of_limited);
    for (name, amount) in limits {
        if matches!(name.as_str(), "cpu" | "memory" | "ephemeral-storage") {
            total.insert(format!("limits.{name}"), amount);
        }
    }
}

/// Lists the required resources that containers omit: `limits.cpu for: a,b; memory for: a`. The
/// text is empty if none is omitted or if the pod has pod-level resources.
fn missing_resources(hard: &Amounts, pod: &Value) -> String {
    if resources::has_pod_level(&pod["spec"]) {
        return String::new();
    }
    let wanted: Vec<&str> =
        REQUIRED_RESOURCES.into_iter().filter(|name| hard.contains_key(*name)).collect();
    let mut missing: BTreeMap<&str, BTreeSet<&str>> = BTreeMap::new();
    for field in ["containers", "initContainers"] {
        for container in pod["spec"][field].as_array().into_iter().flatten() {
            let requests = container_requests(container);
            let limits = container_limits(container);
            for name in &wanted {
                let specified = match name.strip_prefix("limits.") {
                    Some(name) => limits.contains_key(name),
                    None => requests.contains_key(name.strip_prefix("requests.").unwrap_or(name)),
                };
                if !specified {
                    missing
                        .entry(name)
                        .or_default()
                        .insert(container["name"].as_str().unwrap_or_default());
                }
            }
        }
    }
    let messages = missing.into_iter().map(|(name, containers)| {
        format!("{name} for: {}", containers.into_iter().collect::<Vec<_>>().join(","))
    });
    messages.collect::<Vec<_>>().join("; ")
}

fn matches_scope(scope: &Scope, pod: &Value) -> bool {
    let spec = &pod["spec"];
    let terminating = spec["activeDeadlineSeconds"].as_i64().is_some_and(|seconds| seconds >= 0);
    let best_effort = pod["status"]["qosClass"] == "BestEffort";
    match scope.name.as_str() {
        "Terminating" => terminating,
        "NotTerminating" => !terminating,
        "BestEffort" => best_effort,
        "NotBestEffort" => !best_effort,
        "CrossNamespacePodAffinity" => has_cross_namespace_affinity(&spec["affinity"]),
        "PriorityClass" => {
            scope.selects(spec["priorityClassName"].as_str().filter(|class| !class.is_empty()))
        }
        _ => false,
    }
}

/// Whether a pod affinity or anti-affinity term selects other namespaces.
fn has_cross_namespace_affinity(affinity: &Value) -> bool {
    let looks = |term: &Value| {
        term["namespaces"].as_array().is_some_and(|list| !list.is_empty())
            || !term["namespaceSelector"].is_null()
    };
    ["podAffinity", "podAntiAffinity"].iter().any(|side| {
        let terms = |field: &str| affinity[side][field].as_array().into_iter().flatten();
        terms("requiredDuringSchedulingIgnoredDuringExecution").any(looks)
            || terms("preferredDuringSchedulingIgnoredDuringExecution")
                .any(|one| looks(&one["podAffinityTerm"]))
    })
}
