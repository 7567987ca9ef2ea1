//! PodTopologyLabels (KEP-4742): copies the region and zone labels of a node to its pods, where
//! containers can read them. Existing labels are kept.
use super::request::{AdmissionRequest, Operation, Plugin};
use crate::status::Status;
use crate::unstructured::text;
use model::object::Object;
use serde_json::{Value, json};

pub const PLUGIN: Plugin = Plugin { name: "PodTopologyLabels", admit: Some(admit), validate: None };

/// The labels that are copied, in sorted order.
pub const LABELS: [&str; 2] = ["topology.kubernetes.io/region", "topology.kubernetes.io/zone"];

fn admit(request: &AdmissionRequest<'_>, pod: &mut Value) -> Result<(), Status> {
    if !request.is(Operation::Create, "pods") {
        return Ok(());
    }
    let name = text(&pod["spec"], "nodeName");
    if let Some(node) = (!name.is_empty()).then(|| request.cluster.get("nodes", "", name)).flatten()
    {
        copy_from_node(pod, &node);
    }
    Ok(())
}

/// Copies the node's topology labels to the pod. Binding calls this too.
pub fn copy_from_node(pod: &mut Value, node: &Object) {
    for label in LABELS {
        let Some(value) = node.facet.label(label) else { continue };
        if !pod["metadata"].is_object() {
            pod["metadata"] = json!({});
        }
        let labels = &mut pod["metadata"]["labels"];
        if labels.is_null() {
            *labels = json!({});
        }
        if labels.get(label).is_none() {
            labels[label] = value.into();
        }
    }
}
