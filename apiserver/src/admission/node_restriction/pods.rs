//! NodeRestriction for pods: a node may create only mirror pods that refer to no other object, and
//! update the status only of its own pods.
use api::kinds::core::pod::references::{self, MIRROR};
use api::status::Status;
use model::object::reader::ObjectReader;
use serde_json::Value;

/// The reason why the node may not create the pod.
///
/// # Errors
/// 404 if the Node does not exist.
pub(super) fn check_create(
    cluster: &dyn ObjectReader,
    node: &str,
    pod: &Value,
) -> Result<Option<String>, Status> {
    if !references::is_mirror(pod) {
        let reason = format!(
            "pod does not have {MIRROR:?} annotation, node {node:?} can only create mirror pods"
        );
        return Ok(Some(reason));
    }
    if pod["spec"]["nodeName"] != node {
        return Ok(Some(format!(
            "node {node:?} can only create pods with spec.nodeName set to itself"
        )));
    }
    if let Some(reason) = check_owner(cluster, node, pod)? {
        return Ok(Some(reason));
    }
    let account = pod["spec"]["serviceAccountName"].as_str().unwrap_or_default();
    let refers = [
        ("a service account", !account.is_empty()),
        ("secrets", references::secrets(pod).next().is_some()),
        ("configmaps", references::config_maps(pod).next().is_some()),
        ("clustertrustbundles", references::uses_cluster_trust_bundles(pod)),
        ("persistentvolumeclaims", references::volume_claims(pod).next().is_some()),
        ("resourceclaims", !api::unstructured::items(pod, "/spec/resourceClaims").is_empty()),
    ];
    let what = refers.into_iter().find(|(_, refers)| *refers);
    Ok(what.map(|(what, _)| format!("node {node:?} can not create pods that reference {what}")))
}

fn check_owner(
    cluster: &dyn ObjectReader,
    node: &str,
    pod: &Value,
) -> Result<Option<String>, Status> {
    let owners =
        pod["metadata"]["ownerReferences"].as_array().map(Vec::as_slice).unwrap_or_default();
    let unowned =
        format!("node {node:?} can only create pods with an owner reference set to itself");
    let owner = match owners {
        [] => return Ok(Some(unowned)),
        [owner] => owner,
        _ => {
            return Ok(Some(format!(
                "node {node:?} can only create pods with a single owner reference set to itself"
            )));
        }
    };
    if owner["apiVersion"] != "v1" || owner["kind"] != "Node" || owner["name"] != node {
        return Ok(Some(unowned));
    }
    if owner["controller"] != true {
        return Ok(Some(format!(
            "node {node:?} can only create pods with a controller owner reference set to itself"
        )));
    }
    if owner["blockOwnerDeletion"] == true {
        return Ok(Some(format!(
            "node {node:?} must not set blockOwnerDeletion on an owner reference"
        )));
    }
    let known =
        cluster.get("nodes", "", node).ok_or_else(|| Status::not_found("", "nodes", node))?;
    let uid = owner["uid"].as_str().unwrap_or_default();
    let known = known.uid.to_string();
    Ok((uid != known).then(|| format!("node {node} UID mismatch: expected {uid} got {known}")))
}

/// The reason why the node may not make this status update.
pub(super) fn check_status(node: &str, old: &Value, new: &Value) -> Option<String> {
    if old["spec"]["nodeName"] != node {
        return Some(format!(
            "node {node:?} can only update pod status for pods with spec.nodeName set to itself"
        ));
    }
    let labels = |pod: &Value| pod["metadata"]["labels"].as_object().cloned().unwrap_or_default();
    if labels(old) != labels(new) {
        return Some(format!("node {node:?} cannot update labels through pod status"));
    }
    // Without the annotation, a pod that the node has created itself would give it tokens.
    if references::is_mirror(old) != references::is_mirror(new) {
        return Some(format!("node {node:?} cannot add or remove the {MIRROR:?} annotation"));
    }
    let claims = |pod: &Value| -> Vec<(Value, Value)> {
        let claims = pod["status"]["resourceClaimStatuses"].as_array().into_iter().flatten();
        claims.map(|claim| (claim["name"].clone(), claim["resourceClaimName"].clone())).collect()
    };
    if claims(old) != claims(new) {
        return Some(format!("node {node:?} cannot update resource claim statues"));
    }
    // The node may read the claim named here, so it must not choose the name.
    let changed = old["status"]["extendedResourceClaimStatus"]
        != new["status"]["extendedResourceClaimStatus"];
    changed.then(|| format!("node {node:?} cannot update extended resource claim status"))
}
