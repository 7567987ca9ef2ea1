//! The admission plug-in TaintNodesByCondition: a new Node gets the not-ready taint. The node
//! lifecycle controller removes it.
use super::request::{AdmissionRequest, Operation, Plugin};
use crate::status::Status;
use crate::unstructured::{items, text};
use serde_json::{Value, json};

pub const PLUGIN: Plugin =
    Plugin { name: "TaintNodesByCondition", admit: Some(admit), validate: None };

/// The key of the taint.
pub const KEY: &str = "node.kubernetes.io/not-ready";
const EFFECT: &str = "NoSchedule";

fn admit(request: &AdmissionRequest<'_>, node: &mut Value) -> Result<(), Status> {
    if !request.is(Operation::Create, "nodes") {
        return Ok(());
    }
    if !node["spec"].is_object() {
        node["spec"] = json!({});
    }
    let mut taints = items(&node["spec"], "taints").to_vec();
    if !taints.iter().any(|taint| text(taint, "key") == KEY && text(taint, "effect") == EFFECT) {
        taints.push(json!({"key": KEY, "effect": EFFECT}));
        node["spec"]["taints"] = taints.into();
    }
    Ok(())
}
