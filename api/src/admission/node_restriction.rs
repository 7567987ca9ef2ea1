//! The checks of the admission plug-in NodeRestriction that apply both to requests over HTTPS and
//! to the reports of agents.
pub mod addresses;
pub mod events;
mod labels;

pub use labels::may_set as may_set_label;
use serde_json::Value;

/// The reason why `node` may not create this Node, over HTTPS or link.
#[must_use]
pub fn check_new_node(node: &str, name: &str, new: &Value) -> Option<String> {
    if name != node {
        return Some(format!("node {node:?} is not allowed to modify node {name:?}"));
    }
    if new["spec"]["configSource"].is_object() {
        return Some(format!(
            "node {node:?} is not allowed to create pods with a non-nil configSource"
        ));
    }
    if let Some(reason) = check_pod_cidr(node, &Value::Null, new) {
        return Some(reason);
    }
    if let Some(reason) = labels::check_annotations(node, &Value::Null, new) {
        return Some(reason);
    }
    let labels = labels::forbidden(&new["metadata"]["labels"], &Value::Null);
    (!labels.is_empty())
        .then(|| format!("node {node:?} is not allowed to set the following labels: {labels}"))
}

/// The reason why `node` may not make this change to a Node, over HTTPS or link.
#[must_use]
pub fn check_node_update(node: &str, name: &str, old: &Value, new: &Value) -> Option<String> {
    if name != node {
        return Some(format!("node {node:?} is not allowed to modify node {name:?}"));
    }
    let spec = |value: &Value, field: &str| match &value["spec"][field] {
        Value::Array(list) if list.is_empty() => Value::Null,
        other => other.clone(),
    };
    let source = spec(new, "configSource");
    if !source.is_null() && source != spec(old, "configSource") {
        return Some(format!(
            "node {node:?} is not allowed to update configSource to a new non-nil configSource"
        ));
    }
    if spec(old, "taints") != spec(new, "taints") {
        return Some(format!("node {node:?} is not allowed to modify taints"));
    }
    if let Some(reason) =
        check_pod_cidr(node, old, new).or_else(|| labels::check_annotations(node, old, new))
    {
        return Some(reason);
    }
    let owners = |value: &Value| {
        value["metadata"]["ownerReferences"].as_array().cloned().unwrap_or_default()
    };
    if owners(old) != owners(new) {
        return Some(format!("node {node:?} is not allowed to modify ownerReferences"));
    }
    let labels = labels::forbidden(&new["metadata"]["labels"], &old["metadata"]["labels"]);
    (!labels.is_empty()).then(|| format!("is not allowed to modify labels: {labels}"))
}

/// A node may not choose its pod CIDR, because other nodes route traffic by it.
fn check_pod_cidr(node: &str, old: &Value, new: &Value) -> Option<String> {
    let changed = ["podCIDR", "podCIDRs"]
        .into_iter()
        .find(|field| old["spec"][*field] != new["spec"][*field])?;
    Some(format!(
        "node {node:?} is not allowed to set {changed}: the cluster chooses the range of its pods"
    ))
}
