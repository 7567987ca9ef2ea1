//! The checks of the admission plug-in NodeRestriction that apply both to requests over HTTPS and
//! to the reports of agents.
pub mod addresses;
pub mod events;
mod labels;
mod violation;

use crate::unstructured::items;
pub use labels::may_set as may_set_label;
use serde_json::Value;
pub use violation::NodeViolation;

/// Checks that `node` may create the Node `new` under this name.
///
/// # Errors
/// The first rule that the Node breaks.
pub fn check_new_node(node: &str, name: &str, new: &Value) -> Result<(), NodeViolation> {
    check_own_node(node, name)?;
    if new["spec"]["configSource"].is_object() {
        return Err(NodeViolation::SetsConfigSource { node: node.into() });
    }
    check_pod_cidr(node, &Value::Null, new)?;
    labels::check_annotations(node, &Value::Null, new)?;
    let labels = labels::forbidden(&new["metadata"]["labels"], &Value::Null);
    if !labels.is_empty() {
        return Err(NodeViolation::SetsLabels { node: node.into(), labels });
    }
    Ok(())
}

/// Checks that `node` may change the Node of this name from `old` to `new`.
///
/// # Errors
/// The first rule that the change breaks.
pub fn check_node_update(
    node: &str,
    name: &str,
    old: &Value,
    new: &Value,
) -> Result<(), NodeViolation> {
    check_own_node(node, name)?;
    let source = spec_field(new, "configSource");
    if !source.is_null() && source != spec_field(old, "configSource") {
        return Err(NodeViolation::ChangesConfigSource { node: node.into() });
    }
    if spec_field(old, "taints") != spec_field(new, "taints") {
        return Err(NodeViolation::ChangesTaints { node: node.into() });
    }
    check_pod_cidr(node, old, new)?;

    labels::check_annotations(node, old, new)?;
    if items(old, "/metadata/ownerReferences") != items(new, "/metadata/ownerReferences") {
        return Err(NodeViolation::ChangesOwners { node: node.into() });
    }
    let labels = labels::forbidden(&new["metadata"]["labels"], &old["metadata"]["labels"]);
    if !labels.is_empty() {
        return Err(NodeViolation::ChangesLabels { labels });
    }
    Ok(())
}

/// Checks that the Node called `name` is that of the writer `node`.
///
/// # Errors
/// `OtherNode` if it is not.
pub fn check_own_node(node: &str, name: &str) -> Result<(), NodeViolation> {
    if name != node {
        return Err(NodeViolation::OtherNode { node: node.into(), other: name.into() });
    }
    Ok(())
}

/// A node may not choose its pod CIDR, because other nodes route traffic by it.
fn check_pod_cidr(node: &str, old: &Value, new: &Value) -> Result<(), NodeViolation> {
    for field in ["podCIDR", "podCIDRs"] {
        if old["spec"][field] != new["spec"][field] {
            return Err(NodeViolation::SetsPodCidr { node: node.into(), field });
        }
    }
    Ok(())
}

/// Returns a field of a Node's spec. An empty list counts as a missing field.
fn spec_field<'a>(node: &'a Value, field: &str) -> &'a Value {
    match &node["spec"][field] {
        Value::Array(list) if list.is_empty() => &Value::Null,
        other => other,
    }
}
