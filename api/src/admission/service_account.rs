//! ServiceAccount: gives each pod a service account and mounts its token at the standard path.
use super::request::{AdmissionRequest, Operation, Plugin};
use crate::kinds::core::pod::references;
use crate::kinds::core::service_account;
use crate::status::Status;
use serde_json::Value;

pub const PLUGIN: Plugin = Plugin { name: "ServiceAccount", admit: Some(admit), validate: None };

fn admit(request: &AdmissionRequest<'_>, pod: &mut Value) -> Result<(), Status> {
    if !request.is(Operation::Create, "pods") || !pod["spec"].is_object() {
        return Ok(());
    }
    if references::is_mirror(pod) {
        return check_mirror_pod(request, pod);
    }
    let name = service_account::of_pod(pod).to_owned();
    let Some(account) = request.cluster.get("serviceaccounts", request.namespace, &name) else {
        let namespace = request.namespace;
        let detail = format!(
            "error looking up service account {namespace}/{name}: serviceaccount {name:?} not found"
        );
        return Err(request.forbidden(pod, &detail));
    };
    let suffix = suffix(request, pod);
    service_account::apply_to_pod(pod, &account.value(), &suffix);
    Ok(())
}

/// Rejects a mirror pod that refers to a service account or a Secret.
fn check_mirror_pod(request: &AdmissionRequest<'_>, pod: &Value) -> Result<(), Status> {
    let named = |field: &str| pod["spec"][field].as_str().is_some_and(|name| !name.is_empty());
    if named("serviceAccountName") || named("serviceAccount") {
        return Err(request.forbidden(pod, "a mirror pod may not reference service accounts"));
    }
    if references::secrets(pod).next().is_some() {
        return Err(request.forbidden(pod, "a mirror pod may not reference secrets"));
    }
    Ok(())
}

/// Returns the suffix of the token volume's name. It must be unique only within the pod, so it is
/// derived from the pod's name.
fn suffix(request: &AdmissionRequest<'_>, pod: &Value) -> String {
    let metadata = |field: &str| pod["metadata"][field].as_str().unwrap_or_default();
    let pod_name =
        format!("{}/{}{}", request.namespace, metadata("name"), metadata("generateName"));
    let mut bits = [0; 8];
    bits.copy_from_slice(&blake3::hash(pod_name.as_bytes()).as_bytes()[..8]);
    crate::validation::names::suffix(u64::from_le_bytes(bits))
}
