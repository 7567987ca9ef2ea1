//! Validates pod updates. Most of the spec is immutable, because the node has already acted on it.
use crate::kinds::core::pod::qos;
use crate::kinds::core::pod::references::is_mirror;
use crate::unstructured::{items, text, unset};
use crate::validation::errors::FieldErrors;
use crate::validation::resources::equivalent;
use serde_json::Value;
use std::collections::BTreeSet;

const MAY_CHANGE: &str = "pod updates may not change fields other than `spec.containers[*].image`,\
    `spec.initContainers[*].image`,`spec.activeDeadlineSeconds`,`spec.tolerations` (only \
    additions to existing tolerations),`spec.terminationGracePeriodSeconds` (allow it to be set \
    to 1 if it was previously negative)";
/// Values that admission adds. A client that sends its original pod again may omit them.
const ADMISSION_TOLERATIONS: [&str; 2] =
    ["node.kubernetes.io/not-ready", "node.kubernetes.io/unreachable"];
const ADMISSION_FIELDS: [&str; 3] = ["priority", "preemptionPolicy", "tolerations"];
const REQUIRED: &str = "requiredDuringSchedulingIgnoredDuringExecution";

pub(crate) fn validate(old: &Value, new: &Value, errors: &mut FieldErrors) {
    if old == new {
        return;
    }
    for list in ["containers", "initContainers"] {
        if items(old, list).len() != items(new, list).len() {
            errors
                .forbidden(format!("spec.{list}"), "pod updates may not add or remove containers");
            return;
        }
    }
    validate_deadline(&old["activeDeadlineSeconds"], &new["activeDeadlineSeconds"], errors);
    validate_tolerations(old, new, errors);
    validate_scheduling_gates(old, new, errors);
    let mut before = with_mutable_fields_of(old, new);
    let mut after = with_mutable_fields_of(new, new);
    if !items(old, "schedulingGates").is_empty() {
        validate_narrowed_nodes(old, new, errors);
        [&mut before, &mut after].into_iter().for_each(remove_choice_of_nodes);
    }
    if !equivalent(&before, &after) {
        errors.forbidden("spec", &format!("{MAY_CHANGE}\n{}", format_diff(&before, &after)));
    }
}

fn validate_deadline(old: &Value, new: &Value, errors: &mut FieldErrors) {
    let path = "spec.activeDeadlineSeconds";
    match (old.as_i64(), new.as_i64()) {
        // An earlier version may have stored an invalid value.
        _ if old == new => {}
        (_, Some(after)) if !(0..=i64::from(i32::MAX)).contains(&after) => {
            errors.invalid(path, new, "must be between 0 and 2147483647, inclusive");
        }
        (Some(before), Some(after)) if after > before => {
            errors.invalid(path, new, "must be less than or equal to previous value");
        }
        (Some(_), None) => {
            errors.invalid(path, new, "must not update from a positive integer to nil value")
        }
        _ => {}
    }
}

/// In existing tolerations, only `tolerationSeconds` may change.
fn validate_tolerations(old: &Value, new: &Value, errors: &mut FieldErrors) {
    let after = items(new, "tolerations");
    let same = |a: &Value, b: &Value| {
        let operator = |toleration| {
            Some(text(toleration, "operator")).filter(|word| !word.is_empty()).unwrap_or("Equal")
        };
        operator(a) == operator(b)
            && ["key", "value", "effect"].iter().all(|field| text(a, field) == text(b, field))
    };
    for toleration in items(old, "tolerations") {
        let from_admission = ADMISSION_TOLERATIONS.contains(&text(toleration, "key"));
        if !from_admission && !after.iter().any(|other| same(toleration, other)) {
            let detail = "existing toleration can not be modified except its tolerationSeconds";
            errors.forbidden("spec.tolerations", detail);
            return;
        }
    }
}

fn validate_scheduling_gates(old: &Value, new: &Value, errors: &mut FieldErrors) {
    let known: BTreeSet<&str> =
        items(old, "schedulingGates").iter().map(|gate| text(gate, "name")).collect();
    for (index, gate) in items(new, "schedulingGates").iter().enumerate() {
        let name = text(gate, "name");
        if !known.contains(name) {
            let detail =
                format!("only deletion is allowed, but found new scheduling gate '{name}'");
            errors.forbidden(format!("spec.schedulingGates[{index}]"), &detail);
        }
    }
}

/// While a pod has scheduling gates, an update may narrow its choice of nodes, but never widen it
/// (KEP-3838).
fn validate_narrowed_nodes(old: &Value, new: &Value, errors: &mut FieldErrors) {
    let selector = &new["nodeSelector"];
    if old["nodeSelector"]
        .as_object()
        .into_iter()
        .flatten()
        .any(|(key, value)| selector[key] != *value)
    {
        let detail = "only additions to spec.nodeSelector are allowed (no mutations or deletions)";
        errors.invalid("spec.nodeSelector", selector, detail);
    }
    let [before, after] = [old, new]
        .map(|spec| items(&spec["affinity"]["nodeAffinity"][REQUIRED], "nodeSelectorTerms"));
    let path = format!("spec.affinity.nodeAffinity.{REQUIRED}.nodeSelectorTerms");
    if !before.is_empty() && before.len() != after.len() {
        let detail = "no additions/deletions to non-empty NodeSelectorTerms list are allowed";
        return errors.invalid(path, &after.into(), detail);
    }
    for (index, terms) in before.iter().zip(after).enumerate() {
        let lists = ["matchExpressions", "matchFields"]
            .map(|list| (items(terms.0, list), items(terms.1, list)));
        // An empty term matches no node, so any addition would widen it.
        let was_empty = lists.iter().all(|(old, _)| old.is_empty());
        if !lists.iter().all(|(old, new)| new.starts_with(old) && (!was_empty || new.is_empty())) {
            errors.invalid(
                format!("{path}[{index}]"),
                terms.1,
                "only additions are allowed (no mutations or deletions)",
            );
        }
    }
}

fn remove_choice_of_nodes(spec: &mut Value) {
    unset(spec, &["nodeSelector"]);
    unset(spec, &["affinity", "nodeAffinity"]);
    if spec["affinity"].as_object().is_some_and(serde_json::Map::is_empty) {
        unset(spec, &["affinity"]);
    }
}

/// Copies the mutable fields from `new`, so that any remaining difference is forbidden.
fn with_mutable_fields_of(spec: &Value, new: &Value) -> Value {
    let mut munged = spec.clone();
    let Some(fields) = munged.as_object_mut() else { return munged };
    for field in ["activeDeadlineSeconds", "schedulingGates"] {
        fields.remove(field);
    }
    for field in ADMISSION_FIELDS {
        if new[field].is_null() || field == "tolerations" {
            fields.remove(field);
        }
    }
    let grace = "terminationGracePeriodSeconds";
    if spec[grace].as_i64().is_some_and(|seconds| seconds < 0) && new[grace] == 1 {
        fields.insert(grace.into(), 1.into());
    }
    for list in ["containers", "initContainers"] {
        for container in fields.get_mut(list).and_then(Value::as_array_mut).into_iter().flatten() {
            if let Some(container) = container.as_object_mut() {
                container.remove("image");
            }
        }
    }
    fields.retain(|_, value| !value.is_null());
    munged
}

/// Formats the differences for the error message.
fn format_diff(before: &Value, after: &Value) -> String {
    let (Some(before), Some(after)) = (before.as_object(), after.as_object()) else {
        return String::new();
    };
    let names: BTreeSet<&String> = before.keys().chain(after.keys()).collect();
    let mut lines = Vec::new();
    for name in names.into_iter().filter(|name| before.get(*name) != after.get(*name)) {
        lines.extend(before.get(name).map(|value| format!("- \t{name}: {value}\n")));
        lines.extend(after.get(name).map(|value| format!("+ \t{name}: {value}\n")));
    }
    lines.concat()
}

/// `/ephemeralcontainers` may only add containers.
pub(crate) fn validate_ephemeral_containers(old: &Value, new: &Value, errors: &mut FieldErrors) {
    if is_mirror(old) {
        errors.forbidden("", "static pods do not support ephemeral containers");
        return;
    }
    let list = "ephemeralContainers";
    let field = "spec.ephemeralContainers";
    for previous in items(&old["spec"], list) {
        let name = text(previous, "name");
        match items(&new["spec"], list).iter().find(|now| now["name"] == previous["name"]) {
            None => {
                let detail = format!("existing ephemeral containers {name:?} may not be removed\n");
                errors.forbidden(field, &detail);
            }
            Some(now) if now != previous => {
                let detail = format!(
                    "existing ephemeral containers {name:?} may not be changed\n{}",
                    format_diff(previous, now)
                );
                errors.forbidden(field, &detail);
            }
            Some(_) => {}
        }
    }
}

/// `/resize` may change only the CPU and memory of containers.
pub(crate) fn validate_resize(old: &Value, new: &Value, errors: &mut FieldErrors) {
    if is_mirror(old) {
        errors.forbidden("", "static pods cannot be resized");
        return;
    }
    let before = &old["spec"];
    let after = &new["spec"];
    if before["os"]["name"] == "windows" {
        errors.forbidden("", "windows pods cannot be resized");
        return;
    }
    if before["resources"] != after["resources"] {
        let detail = "pod-level resources cannot be resized yet: replace the pod";
        errors.forbidden("spec.resources", detail);
        return;
    }
    let class = qos::qos_class(after);
    let previous = match text(&old["status"], "qosClass") {
        "" => qos::qos_class(before),
        known => known,
    };
    if previous != class {
        errors.invalid_text("spec", class, "Pod QOS Class may not change as a result of resizing");
    }
    for list in ["containers", "initContainers"] {
        let had = items(before, list);
        let have = items(after, list);
        if had.len() != have.len() {
            errors.forbidden(
                format!("spec.{list}"),
                &format!("{} may not be added or removed on resize", describe_container_list(list)),
            );
            return;
        }
        for (index, (previous, now)) in had.iter().zip(have).enumerate() {
            let path = format!("spec.{list}[{index}]");
            if previous["name"] != now["name"] {
                let detail = format!(
                    "{} may not be renamed or reordered on resize",
                    describe_container_list(list)
                );
                errors.forbidden(path, &detail);
                continue;
            }
            let restarts = |policy: &Value| policy["restartPolicy"] == "RestartContainer";
            if list == "initContainers"
                && previous["restartPolicy"] != "Always"
                && previous != now
                && items(now, "resizePolicy").iter().any(restarts)
            {
                let detail = "non-sidecar init containers with a resize policy of RestartContainer \
                    cannot be resized";
                errors.forbidden(path.as_str(), detail);
            }
            validate_not_removed(&previous["resources"], &now["resources"], &path, errors);
        }
    }
    let before = without_resizable_fields(before);
    let after = without_resizable_fields(after);
    if before != after {
        let detail =
            format!("only cpu and memory resources are mutable\n{}", format_diff(&before, &after));
        errors.forbidden("spec", &detail);
    }
}

fn describe_container_list(list: &str) -> &'static str {
    if list == "containers" { "containers" } else { "initContainers" }
}

/// A resize may change a request or limit, but not remove it.
fn validate_not_removed(old: &Value, new: &Value, path: &str, errors: &mut FieldErrors) {
    for (part, what) in [("requests", "requests"), ("limits", "limits")] {
        let removed = ["cpu", "memory"]
            .into_iter()
            .any(|name| !old[part][name].is_null() && new[part][name].is_null());
        if removed {
            let detail = format!("resource {what} cannot be removed");
            errors.forbidden(format!("{path}.resources.{part}"), &detail);
        }
    }
}

/// Returns the spec without the resizable values.
fn without_resizable_fields(spec: &Value) -> Value {
    let mut spec = spec.clone();
    for list in ["containers", "initContainers"] {
        for container in spec.get_mut(list).and_then(Value::as_array_mut).into_iter().flatten() {
            let Some(resources) = container.get_mut("resources").and_then(Value::as_object_mut)
            else {
                continue;
            };
            for part in ["requests", "limits"] {
                if let Some(amounts) = resources.get_mut(part).and_then(Value::as_object_mut) {
                    amounts.retain(|name, _| !matches!(name.as_str(), "cpu" | "memory"));
                }
            }
            resources.retain(|_, part| {
                !part.is_null() && !part.as_object().is_some_and(serde_json::Map::is_empty)
            });
        }
    }
    spec
}
