//! `pods/binding` and `bindings`: assigns a pod to the node that the client names.
use crate::admission;
use crate::http::request::Response;
use crate::limits::WRITE_ATTEMPTS;
use crate::request::options::write_options;
use crate::resource::{MODIFIED, ResourceRequest, decode, metadata, object};
use crate::write::submit::submit;
use api::admission::pod_topology_labels;
use api::kinds::core::pod::binding::assign;
use api::status::{Reason, Status};
use api::writes::WriteError;
use model::command::Refusal;
use serde_json::{Value, json};

/// The success response to a Binding or an Eviction.
pub(crate) fn created(request: &ResourceRequest) -> Result<Response, Status> {
    let status = json!({
        "kind": "Status", "apiVersion": "v1", "metadata": {}, "status": "Success", "code": 201,
    });
    object::respond_unconverted(request.format, 201, &status)
}

/// Assigns the pod to its node. A pod can be bound only once.
///
/// # Errors
/// 404; 500 for an invalid target; 409 if the pod has a node already; 422 if the pod would
/// become invalid.
pub async fn bind(request: &ResourceRequest) -> Result<Response, Status> {
    let options = write_options("CreateOptions", &request.query)?;
    let decoded = decode::message(&request.http, "api.core.v1.Binding", options.validation)?;
    let decode::Decoded { value: mut binding, warnings } =
        decoded.ok_or_else(|| Status::bad_request("a Binding is required"))?;
    let target = &request.target;
    if !target.subresource.is_empty() && metadata::text(&binding, "name") != target.name {
        return Err(Status::bad_request("name in URL does not match name in Binding object"));
    }
    admission::admit_body(request, options.dry_run, &mut binding).await?;
    let name = metadata::text(&binding, "name");
    let node = target_node(&binding)?;
    let conflict = |reason: &str| Status::conflict("", "pods/binding", name, reason);
    let key = model::object::key::Key::new("pods", &request.target.namespace, name);
    for attempt in 1..=WRITE_ATTEMPTS {
        let view = request.view_for_attempt(attempt).await?;
        let current =
            view.get_key(&key).cloned().ok_or_else(|| Status::not_found("", "pods", name))?;
        let mut pod = current.value();
        let uid = metadata::text(&binding, "uid");
        if !uid.is_empty() && uid != current.uid.to_string() {
            return Err(conflict(&format!(
                "Precondition failed: UID in precondition: {uid}, UID in object meta: {}",
                current.uid
            )));
        }
        if current.facet.deleting.is_some() {
            return Err(conflict(&format!(
                "pod {name} is being deleted, cannot be assigned to a host"
            )));
        }
        if let Some(assigned) =
            pod["spec"]["nodeName"].as_str().filter(|assigned| !assigned.is_empty())
        {
            return Err(conflict(&format!("pod {name} is already assigned to node {assigned:?}")));
        }
        if pod["spec"]["schedulingGates"].as_array().is_some_and(|gates| !gates.is_empty()) {
            return Err(conflict(&format!("pod {name} has non-empty .spec.schedulingGates")));
        }
        let version = metadata::text(&binding, "resourceVersion");
        if !version.is_empty() && crate::request::options::revision(version)? != current.revision {
            return Err(conflict(MODIFIED));
        }
        assign(&mut pod, &binding, &node, rt::wall());
        if let Some(node) = view.get("nodes", "", &node) {
            pod_topology_labels::copy_from_node(&mut pod, node);
        }
        // The node's name, the labels and the annotations are the client's.
        let write = api::writes::update(&current, &pod).map_err(|error| match error {
            WriteError::Encoding(error) => Status::bad_request(error.to_string()),
            WriteError::Invalid(status) => status,
        })?;
        if options.dry_run {
            return created(request).map(|answer| answer.warn(&warnings));
        }
        match submit(request, view.revision(), vec![write]).await? {
            Ok(_) => return created(request).map(|answer| answer.warn(&warnings)),
            Err(refused) if refused.refusal == Refusal::NotFound => {
                return Err(Status::not_found("", "pods", name));
            }
            Err(_) => {}
        }
    }
    Err(conflict(MODIFIED))
}

/// The node name of a Binding. Kubernetes reports an invalid target as an internal error.
fn target_node(binding: &Value) -> Result<String, Status> {
    let target = binding.get("target").unwrap_or(&Value::Null);
    let text = |field: &str| target[field].as_str().unwrap_or_default();
    let mut errors = Vec::new();
    if !matches!(text("kind"), "" | "Node") {
        errors.push(format!(
            "target.kind: Unsupported value: {:?}: supported values: \"Node\", \"<empty>\"",
            text("kind")
        ));
    }
    if text("name").is_empty() {
        errors.push("target.name: Required value".to_owned());
    }
    match errors.len() {
        0 => Ok(text("name").to_owned()),
        1 => Err(Status::new(500, Reason::Unspecified, errors.concat())),
        _ => Err(Status::new(500, Reason::Unspecified, format!("[{}]", errors.join(", ")))),
    }
}
