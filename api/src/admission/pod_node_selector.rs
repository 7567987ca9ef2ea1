//! PodNodeSelector: keeps the pods of a namespace on the nodes that its annotation selects.
//!
//! Kubernetes runs this plug-in only on request, and otherwise ignores the annotation. Rutter
//! always runs it, because a namespace without the annotation is not affected. A pod that names its
//! node cannot evade the selector, because the node checks it too.
use super::request::{AdmissionRequest, AdmissionResponse, Operation, Plugin};
use crate::kinds::core::namespace::restrictions::{NODE_SELECTOR, parse_node_selector};
use crate::kinds::field_setters::{object_mut, set};
use crate::status::Status;
use serde_json::Value;
use std::collections::BTreeMap;

pub const PLUGIN: Plugin =
    Plugin { name: "PodNodeSelector", admit: Some(admit), validate: Some(validate) };

/// Adds the labels that the pod's selector lacks. `validate` finds those that conflict.
fn admit(request: &AdmissionRequest<'_>, pod: &mut Value) -> Result<(), Status> {
    for (label, value) in required_labels(request, pod)? {
        set(object_mut(object_mut(pod, "spec"), "nodeSelector"), &label, value.into());
    }
    Ok(())
}

fn validate(
    request: &AdmissionRequest<'_>,
    pod: &Value,
    _: &mut AdmissionResponse,
) -> Result<(), Status> {
    let selector = &pod["spec"]["nodeSelector"];
    if required_labels(request, pod)?.iter().all(|(label, value)| selector[label] == *value) {
        return Ok(());
    }
    let detail = "pod node label selector conflicts with its namespace node label selector";
    Err(request.forbidden(pod, detail))
}

/// The labels that the node of a new pod must have. An unreadable annotation refuses all pods.
fn required_labels(
    request: &AdmissionRequest<'_>,
    pod: &Value,
) -> Result<BTreeMap<String, String>, Status> {
    if !request.is(Operation::Create, "pods") {
        return Ok(BTreeMap::new());
    }
    let annotation = request.namespace_annotation(NODE_SELECTOR).unwrap_or_default();
    parse_node_selector(&annotation).map_err(|problem| {
        request.forbidden(pod, &format!("the namespace's annotation {NODE_SELECTOR} {problem}"))
    })
}
