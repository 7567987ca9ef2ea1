//! The admission plug-in CloudNode: while a cloud provider is set, a new Node gets a taint, so that
//! no pod is bound before the Node has its zone. In Kubernetes the kubelet adds that taint itself.
use super::request::{AdmissionRequest, Operation, Plugin};
use crate::status::Status;
use serde_json::Value;

pub const PLUGIN: Plugin = Plugin { name: "CloudNode", admit: Some(admit), validate: None };

fn admit(request: &AdmissionRequest<'_>, node: &mut Value) -> Result<(), Status> {
    if request.is(Operation::Create, "nodes") {
        crate::cloud::taint_new_node(request.cluster, node);
    }
    Ok(())
}
