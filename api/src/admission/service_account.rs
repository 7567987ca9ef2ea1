//! ServiceAccount: gives each pod a service account and mounts its token at the standard path.
//! It also keeps a pod from the Secrets that its account does not list, if the account asks for it.
use super::request::{AdmissionRequest, AdmissionResponse, Operation, Plugin};
use crate::kinds::core::pod::references;
use crate::kinds::core::service_account;
use crate::status::Status;
use crate::unstructured::{items, text, unset};
use model::object::Object;
use serde_json::{Value, json};
use std::collections::BTreeSet;
use std::sync::Arc;

pub const PLUGIN: Plugin =
    Plugin { name: "ServiceAccount", admit: Some(admit), validate: Some(validate) };

/// With a true value, the pods of the account may use only the Secrets that it lists.
const ENFORCE_MOUNTABLE_SECRETS: &str = "kubernetes.io/enforce-mountable-secrets";

fn admit(request: &AdmissionRequest<'_>, pod: &mut Value) -> Result<(), Status> {
    if !request.is(Operation::Create, "pods") || !pod["spec"].is_object() {
        return Ok(());
    }
    if references::is_mirror(pod) {
        return check_mirror_pod(request, pod);
    }
    let account = account_of(request, pod)?;
    let suffix = suffix(request, pod);
    service_account::apply_to_pod(pod, &account.value(), &suffix);
    Ok(())
}

/// Checks the pod as webhooks have left it, and each ephemeral container that is added later.
fn validate(
    request: &AdmissionRequest<'_>,
    pod: &Value,
    _: &mut AdmissionResponse,
) -> Result<(), Status> {
    if request.is(Operation::Create, "pods") {
        if references::is_mirror(pod) {
            return check_mirror_pod(request, pod);
        }
        return check_secrets(request, pod, &pod["spec"]);
    }
    if &*request.kind.resource == "pods" && request.subresource == "ephemeralcontainers" {
        let added = json!({"ephemeralContainers": pod["spec"]["ephemeralContainers"]});
        if !references::is_mirror(pod) {
            return check_secrets(request, pod, &added);
        }
    }
    Ok(())
}

fn account_of(request: &AdmissionRequest<'_>, pod: &Value) -> Result<Arc<Object>, Status> {
    let name = service_account::of_pod(pod);
    let namespace = request.namespace;
    request.cluster.get("serviceaccounts", namespace, name).ok_or_else(|| {
        let detail = format!(
            "error looking up service account {namespace}/{name}: serviceaccount {name:?} not found"
        );
        request.forbidden(pod, &detail)
    })
}

/// Rejects the pod if its account limits its Secrets, and `spec` names one that is not listed.
///
/// Kubernetes checks only some of the fields that can name a Secret. This checks all that give the
/// pod's node access to one, such as projected volumes.
fn check_secrets(request: &AdmissionRequest<'_>, pod: &Value, spec: &Value) -> Result<(), Status> {
    let account = account_of(request, pod)?;
    let annotation = account.value_at(&["metadata", "annotations", ENFORCE_MOUNTABLE_SECRETS]);
    // These are the true values of Go's `strconv.ParseBool`.
    if !matches!(annotation.as_str(), Some("1" | "t" | "T" | "true" | "True" | "TRUE")) {
        return Ok(());
    }

    let account = account.value();
    let mut mounting = json!({"spec": spec});
    unset(&mut mounting, &["spec", "imagePullSecrets"]);
    let pulling = json!({"spec": {"imagePullSecrets": spec["imagePullSecrets"]}});
    for (part, list) in [(&mounting, "secrets"), (&pulling, "imagePullSecrets")] {
        let listed: BTreeSet<&str> =
            items(&account, list).iter().map(|secret| text(secret, "name")).collect();
        if let Some(secret) = references::secrets(part).find(|secret| !listed.contains(secret)) {
            let name = service_account::of_pod(pod);
            let detail = format!(
                "secret {secret:?} is not allowed because service account {name} does not \
                 reference that secret: add it to the account's {list}"
            );
            return Err(request.forbidden(pod, &detail));
        }
    }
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
