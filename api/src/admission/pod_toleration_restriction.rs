//! PodTolerationRestriction: a pod may have only the tolerations that its namespace lists.
//!
//! Kubernetes runs this plug-in only on request, and otherwise ignores the annotation. Rutter
//! always runs it, because a namespace without the annotation is not affected.
use super::request::{AdmissionRequest, AdmissionResponse, Operation, Plugin};
use super::runtime_class::covers;
use crate::kinds::core::namespace::restrictions::{ALLOWED_TOLERATIONS, parse_tolerations};
use crate::status::Status;
use crate::unstructured::items;
use serde_json::Value;

pub const PLUGIN: Plugin =
    Plugin { name: "PodTolerationRestriction", admit: None, validate: Some(validate) };

fn validate(
    request: &AdmissionRequest<'_>,
    pod: &Value,
    _: &mut AdmissionResponse,
) -> Result<(), Status> {
    let is_write = request.is(Operation::Create, "pods") || request.is(Operation::Update, "pods");
    let tolerations = items(&pod["spec"], "tolerations");
    // A pod that is older than the annotation must still be able to lose its finalizers.
    let is_unchanged =
        || request.old.is_some_and(|old| items(&old["spec"], "tolerations") == tolerations);
    if !is_write || is_unchanged() {
        return Ok(());
    }

    let annotation = request.namespace_annotation(ALLOWED_TOLERATIONS).unwrap_or_default();
    let allowed = parse_tolerations(&annotation).map_err(|problem| {
        let detail = format!("the namespace's annotation {ALLOWED_TOLERATIONS} {problem}");
        request.forbidden(pod, &detail)
    })?;
    // As in Kubernetes, an empty list restricts nothing.
    if allowed.is_empty() {
        return Ok(());
    }

    let is_allowed = |toleration| allowed.iter().any(|broad| covers(broad, toleration));
    let Some(refused) = tolerations.iter().find(|toleration| !is_allowed(toleration)) else {
        return Ok(());
    };
    let detail = format!(
        "pod tolerations (possibly merged with namespace default tolerations) conflict with its \
         namespace whitelist: {ALLOWED_TOLERATIONS} does not cover {refused}"
    );
    Err(request.forbidden(pod, &detail))
}
