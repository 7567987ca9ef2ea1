//! LimitRanger: applies the default requests and limits of a namespace's LimitRanges, and rejects
//! pods and claims outside their bounds.
mod amounts;
#[cfg(test)]
mod tests;

use super::request::{AdmissionRequest, AdmissionResponse, Operation, Plugin};
use crate::kinds::core::pod::resources::amounts;
use crate::quantity::Amounts;
use crate::status::Status;
use crate::unstructured::{items, text};
use amounts::{ResourceRequirements, of_claim, of_container, of_pod};
use model::limits::OBJECT_BYTES_MAX;
use serde_json::{Value, json};
use std::collections::BTreeSet;

pub const PLUGIN: Plugin =
    Plugin { name: "LimitRanger", admit: Some(admit), validate: Some(validate) };

const RANGES: &str = "limitranges";
const ANNOTATION: &str = "kubernetes.io/limit-ranger";

/// The LimitRanges of the request's namespace, decoded.
fn ranges(request: &AdmissionRequest<'_>) -> Vec<Value> {
    request
        .cluster
        .list(RANGES, Some(request.namespace))
        .iter()
        .map(|range| range.value())
        .collect()
}

fn admit(request: &AdmissionRequest<'_>, pod: &mut Value) -> Result<(), Status> {
    if !request.is(Operation::Create, "pods") || !pod["spec"].is_object() {
        return Ok(());
    }
    let ranges = ranges(request);
    let mut added_bytes = 0;
    for range in &ranges {
        let mut applied: Vec<String> = Vec::new();
        for (list, what) in [("containers", "container"), ("initContainers", "init container")] {
            for container in
                pod["spec"].get_mut(list).and_then(Value::as_array_mut).into_iter().flatten()
            {
                let before = applied.len();
                apply_defaults(range, container, what, &mut applied);
                // Each of thousands of containers could get thousands of defaults.
                added_bytes += applied[before..].iter().map(String::len).sum::<usize>();
                if added_bytes > OBJECT_BYTES_MAX {
                    let detail = "the defaults of the namespace's LimitRanges make the pod too \
                        large to store";
                    return Err(request.forbidden(pod, detail));
                }
            }
        }
        if !applied.is_empty() {
            if !pod["metadata"]["annotations"].is_object() {
                pod["metadata"]["annotations"] = json!({});
            }
            pod["metadata"]["annotations"][ANNOTATION] =
                format!("LimitRanger plugin set: {}", applied.join("; ")).into();
        }
    }
    Ok(())
}

/// Applies the defaults of a LimitRange to a container, and describes them for the pod's
/// annotation.
fn apply_defaults(range: &Value, container: &mut Value, what: &str, applied: &mut Vec<String>) {
    let mut set = [("requests", "defaultRequest", Vec::new()), ("limits", "default", Vec::new())];
    for item in items(&range["spec"], "limits").iter().filter(|item| item["type"] == "Container") {
        for (side, from, names) in &mut set {
            for (name, amount) in item[*from].as_object().into_iter().flatten() {
                if !container["resources"].is_object() {
                    container["resources"] = json!({});
                }
                if !container["resources"][*side].is_object() {
                    container["resources"][*side] = json!({});
                }
                if container["resources"][*side][name].is_null() {
                    container["resources"][*side][name] = amount.clone();
                    names.push(name.clone());
                }
            }
        }
    }
    for ((_, _, mut names), side) in set.into_iter().zip(["request", "limit"]) {
        if !names.is_empty() {
            names.sort();
            applied.push(format!(
                "{} {side} for {what} {}",
                names.join(", "),
                text(container, "name")
            ));
        }
    }
}

/// Checks a pod only on create and on `/resize`: no other request changes its resources.
fn validate(
    request: &AdmissionRequest<'_>,
    object: &Value,
    _: &mut AdmissionResponse,
) -> Result<(), Status> {
    let pods = &*request.kind.resource == "pods";
    let concerns = match (request.operation, request.subresource) {
        (Operation::Create, "") => pods || &*request.kind.resource == "persistentvolumeclaims",
        (Operation::Update, "") => &*request.kind.resource == "persistentvolumeclaims",
        (Operation::Update, "resize") => pods,
        _ => false,
    };
    let terminating =
        request.old.is_some_and(|old| !text(&old["metadata"], "deletionTimestamp").is_empty());
    if !concerns || terminating {
        return Ok(());
    }
    for range in ranges(request) {
        let errors: Vec<String> = items(&range["spec"], "limits")
            .iter()
            .flat_map(|item| check_item(item, object, pods))
            .collect();
        // Report each violation once.
        let mut seen = BTreeSet::new();
        let errors: Vec<String> =
            errors.into_iter().filter(|message| seen.insert(message.clone())).collect();
        match errors.as_slice() {
            [] => {}
            [one] => return Err(request.forbidden(object, one)),
            many => return Err(request.forbidden(object, &format!("[{}]", many.join(", ")))),
        }
    }
    Ok(())
}

/// Returns the object's violations of one LimitRange item.
fn check_item(item: &Value, object: &Value, pods: bool) -> Vec<String> {
    let kind = text(item, "type");
    match (kind, pods) {
        ("Container", true) => {
            let all = ["containers", "initContainers"]
                .iter()
                .flat_map(|list| items(&object["spec"], list));
            all.flat_map(|container| check_bounds(item, kind, &of_container(container))).collect()
        }
        ("Pod", true) => check_bounds(item, kind, &of_pod(&object["spec"])),
        ("PersistentVolumeClaim", false) => {
            let requested = of_claim(object);
            let mut errors: Vec<String> = amounts(&item["min"])
                .iter()
                .filter_map(|(name, least)| check_min(kind, name, least, &requested))
                .collect();
            let most = amounts(&item["max"]);
            errors.extend(
                most.iter()
                    .filter_map(|(name, most)| check_max_request(kind, name, most, &requested)),
            );
            errors
        }
        _ => Vec::new(),
    }
}

fn check_bounds(item: &Value, kind: &str, resources: &ResourceRequirements) -> Vec<String> {
    let min = amounts(&item["min"]);
    let max = amounts(&item["max"]);
    let ratio = amounts(&item["maxLimitRequestRatio"]);
    let mut errors: Vec<String> =
        min.iter().filter_map(|(name, least)| check_min(kind, name, least, resources)).collect();
    errors.extend(max.iter().filter_map(|(name, most)| check_max(kind, name, most, resources)));
    errors.extend(ratio.iter().filter_map(|(name, most)| check_ratio(kind, name, most, resources)));
    errors
}

type Amount = crate::quantity::Quantity;

fn check_min(
    kind: &str,
    name: &str,
    least: &Amount,
    resources: &ResourceRequirements,
) -> Option<String> {
    let message = format!("minimum {name} usage per {kind} is {}", least.canonical());
    let below = |side: &Amounts| {
        side.get(name).filter(|amount| least.exceeds(amount)).map(Amount::canonical)
    };
    if !resources.requests.contains_key(name) {
        return Some(format!("{message}.  No request is specified"));
    }
    if let Some(request) = below(&resources.requests) {
        return Some(format!("{message}, but request is {request}"));
    }
    below(&resources.limits).map(|limit| format!("{message}, but limit is {limit}"))
}

fn check_max(
    kind: &str,
    name: &str,
    most: &Amount,
    resources: &ResourceRequirements,
) -> Option<String> {
    let message = format!("maximum {name} usage per {kind} is {}", most.canonical());
    let above = |side: &Amounts| {
        side.get(name).filter(|amount| amount.exceeds(most)).map(Amount::canonical)
    };
    if !resources.limits.contains_key(name) {
        return Some(format!("{message}.  No limit is specified"));
    }
    if let Some(limit) = above(&resources.limits) {
        return Some(format!("{message}, but limit is {limit}"));
    }
    above(&resources.requests).map(|request| format!("{message}, but request is {request}"))
}

/// Checks the maximum for a claim, where only requests count.
fn check_max_request(
    kind: &str,
    name: &str,
    most: &Amount,
    resources: &ResourceRequirements,
) -> Option<String> {
    let message = format!("maximum {name} usage per {kind} is {}", most.canonical());
    match resources.requests.get(name) {
        None => Some(format!("{message}.  No request is specified")),
        Some(request) => request
            .exceeds(most)
            .then(|| format!("{message}, but request is {}", request.canonical())),
    }
}

fn check_ratio(
    kind: &str,
    name: &str,
    most: &Amount,
    resources: &ResourceRequirements,
) -> Option<String> {
    let message = format!("{name} max limit to request ratio per {kind} is {}", most.canonical());
    let non_zero = |side: &Amounts| side.get(name).copied().filter(|amount| !amount.is_zero());
    let Some(request) = non_zero(&resources.requests) else {
        return Some(format!("{message}, but no request is specified or request is 0"));
    };
    let Some(limit) = non_zero(&resources.limits) else {
        return Some(format!("{message}, but no limit is specified or limit is 0"));
    };
    limit
        .exceeds_times(&request, most)
        .then(|| format!("{message}, but provided ratio is {}", limit.ratio(&request)))
}
