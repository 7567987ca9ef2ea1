//! NodeRestriction for service account tokens (KEP-4412): a node gets only the tokens that the
//! volumes of its pods need. Unlike Kubernetes, Rutter also limits their lifetime.
use crate::authentication::token_request::TokenSpec;
use crate::limits::TOKEN_SECONDS;
use api::authorization::AuthorizationAttributes;
use api::kinds::core::pod::references::{is_mirror, volume_claims};
use api::status::Status;
use api::typed::core_v1::{PersistentVolume, PersistentVolumeClaim, Pod, ServiceAccount};
use serde_json::{Value, json};
use store::view::View;

/// The verb that allows a node any token of an audience, which is the rule's resource.
const ANY_TOKEN_VERB: &str = "request-serviceaccounts-token-audience";

/// Checks a node's request for a token, over HTTPS or link. `may` authorizes an action of the node.
///
/// # Errors
/// 403 if the node may not have the token; 404 if the pod does not exist.
pub fn check(
    view: &View,
    node: &str,
    spec: &TokenSpec,
    may: &dyn Fn(&AuthorizationAttributes<'_>) -> bool,
) -> Result<(), Status> {
    let refuse = |reason: &str| forbidden(spec, reason);
    let pod = bound_pod(view, node, spec)?;
    let audience = match spec.audiences.as_slice() {
        [] => "",
        [audience] => audience,
        _ => return Err(refuse("node may only request 0 or 1 audiences")),
    };

    let seconds_max = longest_lifetime(view, &pod, audience);
    let any_token = AuthorizationAttributes {
        verb: ANY_TOKEN_VERB,
        resource: audience,
        namespace: &spec.namespace,
        name: &spec.account,
        ..AuthorizationAttributes::default()
    };
    if seconds_max.is_some_and(|seconds_max| spec.seconds <= seconds_max) || may(&any_token) {
        return Ok(());
    }
    Err(refuse(&match seconds_max {
        None => format!(
            "audience {audience:?} not found in pod spec volume, system:node:{node} is not \
             authorized to request tokens for this audience"
        ),
        Some(seconds_max) => format!(
            "the pod's volumes need a token for at most {seconds_max} seconds; a longer one needs \
             the verb {ANY_TOKEN_VERB} for the audience {audience:?}"
        ),
    }))
}

fn forbidden(spec: &TokenSpec, reason: &str) -> Status {
    Status::forbidden("", ServiceAccount::RESOURCE, &spec.account, reason)
}

/// The name, annotations and volumes of the pod to which the token is bound, if it is on `node` and
/// the node has not created it.
fn bound_pod(view: &View, node: &str, spec: &TokenSpec) -> Result<Value, Status> {
    let refuse = |reason: &str| Err(forbidden(spec, reason));
    let bound = spec.bound.as_ref().filter(|bound| {
        bound.api_version == Pod::API_VERSION && bound.kind == Pod::KIND && !bound.name.is_empty()
    });
    let Some(bound) = bound else { return refuse("node requested token not bound to a pod") };
    if bound.uid.is_empty() {
        return refuse("node requested token with a pod binding without a uid");
    }

    let pod = view.get(Pod::RESOURCE, &spec.namespace, &bound.name);
    let pod = pod.ok_or_else(|| Status::not_found("", Pod::RESOURCE, &bound.name))?;
    if pod.uid.to_string() != bound.uid {
        return refuse(&format!(
            "the UID in the bound object reference ({}) does not match the UID in record. The \
             object might have been deleted and then recreated",
            bound.uid
        ));
    }
    if pod.facet.field("spec.nodeName") != Some(node) {
        return refuse("node requested token bound to a pod scheduled on a different node");
    }

    let annotations = Pod::FIELD.metadata().annotations();
    let volumes = Pod::FIELD.spec().volumes();
    let mut parts = json!({"metadata": {"namespace": spec.namespace, "name": bound.name}});
    annotations.set(&mut parts, annotations.decode(pod));
    if is_mirror(&parts) {
        return refuse("node requested token bound to a mirror pod");
    }
    volumes.set(&mut parts, volumes.decode(pod));
    Ok(parts)
}

/// The longest lifetime in seconds that a projected volume or a CSI driver of the pod requests for
/// `audience`; `None` if none requests that audience.
fn longest_lifetime(view: &View, pod: &Value, audience: &str) -> Option<i64> {
    let volumes = Pod::new(pod).spec().volumes();
    let projected = volumes
        .iter()
        .flat_map(|volume| volume.projected().sources())
        .filter_map(|source| source.service_account_token().present())
        .map(|token| token.json().clone());

    let namespace = Pod::new(pod).metadata().namespace();
    let inline = volumes.iter().map(|volume| volume.csi().driver().to_owned());
    let claimed = volume_claims(pod).filter_map(|claim| claim_driver(view, namespace, &claim.name));
    let of_drivers = inline.chain(claimed).filter_map(|name| {
        let driver = view.get("csidrivers.storage.k8s.io", "", &name)?.value();
        driver["spec"]["tokenRequests"].as_array().cloned()
    });

    // Both kinds of request have the same two fields.
    let requests = projected.chain(of_drivers.flatten());
    requests
        .filter(|request| request["audience"].as_str().unwrap_or_default() == audience)
        .map(|request| request["expirationSeconds"].as_i64().unwrap_or(TOKEN_SECONDS))
        .max()
}

/// The CSI driver of the volume that is bound to a claim.
fn claim_driver(view: &View, namespace: &str, claim: &str) -> Option<String> {
    let claim = view.get(PersistentVolumeClaim::RESOURCE, namespace, claim)?.value();
    let name = PersistentVolumeClaim::new(&claim).spec().volume_name();
    let volume = view.get(PersistentVolume::RESOURCE, "", name)?.value();
    Some(PersistentVolume::new(&volume).spec().csi().driver().to_owned())
}
