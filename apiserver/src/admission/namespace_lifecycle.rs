//! The admission plug-in NamespaceLifecycle: rejects new objects in a missing or terminating
//! namespace, and protects the system namespaces.
use crate::resource::ResourceRequest;
use api::admission::request::{AdmissionRequest, AdmissionResponse, Operation, Plugin};
use api::status::{Cause, CauseReason, Status};
use serde_json::Value;
use store::view::View;

pub const PLUGIN: Plugin =
    Plugin { name: "NamespaceLifecycle", admit: None, validate: Some(validate) };

/// Namespaces that cannot be deleted.
const IMMORTAL: [&str; 3] = ["default", "kube-system", "kube-public"];

fn validate(
    request: &AdmissionRequest<'_>,
    object: &Value,
    _: &mut AdmissionResponse,
) -> Result<(), Status> {
    if request.is(Operation::Delete, "namespaces") && IMMORTAL.contains(&request.name) {
        return Err(request.forbidden(object, "this namespace may not be deleted"));
    }
    Ok(())
}

/// Checks that the namespace of a new object exists and is not terminating. This runs before the
/// plug-ins, and again after a webhook has answered.
///
/// # Errors
/// 404 if the namespace does not exist, 403 if it is terminating.
pub fn check_namespace_active(
    request: &ResourceRequest,
    view: &View,
    name: &str,
) -> Result<(), Status> {
    let namespace = request.target.namespace.as_str();
    if namespace.is_empty() {
        return Ok(());
    }
    let found = view.get("namespaces", "", namespace);
    let found = found.ok_or_else(|| Status::not_found("", "namespaces", namespace))?;
    if found.facet.deleting.is_none() {
        return Ok(());
    }
    let reason = format!(
        "unable to create new content in namespace {namespace} because it is being terminated"
    );
    let mut status = Status::forbidden(&request.kind.group, &request.kind.plural, name, &reason);
    let message = format!("namespace {namespace} is being terminated");
    status.causes = vec![Cause {
        reason: CauseReason::NamespaceTerminating,
        message,
        field: "metadata.namespace".into(),
    }];
    Err(status)
}
