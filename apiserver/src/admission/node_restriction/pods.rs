//! NodeRestriction for pods: a node may create only mirror pods that refer to no other object, and
//! update the status only of its own pods.
use super::denial::Denial;
use api::kinds::core::pod::references;
use model::object::reader::ObjectReader;
use serde_json::Value;

/// Checks that the node may create the pod.
pub(super) fn check_create<'a>(
    cluster: &dyn ObjectReader,
    node: &'a str,
    pod: &Value,
) -> Result<(), Denial<'a>> {
    if !references::is_mirror(pod) {
        return Err(Denial::NoMirrorPod { node });
    }
    if pod["spec"]["nodeName"] != node {
        return Err(Denial::CreatesForeignPod { node });
    }
    check_owner(cluster, node, pod)?;

    // A node may read the objects that its pods refer to, so it must not choose them.
    let account = pod["spec"]["serviceAccountName"].as_str().unwrap_or_default();
    let refers = [
        ("a service account", !account.is_empty()),
        ("secrets", references::secrets(pod).next().is_some()),
        ("configmaps", references::config_maps(pod).next().is_some()),
        ("clustertrustbundles", references::uses_cluster_trust_bundles(pod)),
        ("persistentvolumeclaims", references::volume_claims(pod).next().is_some()),
        ("resourceclaims", !api::unstructured::items(pod, "/spec/resourceClaims").is_empty()),
    ];
    match refers.into_iter().find(|(_, refers)| *refers) {
        Some((objects, _)) => Err(Denial::PodHasReferences { node, objects }),
        None => Ok(()),
    }
}

/// Checks that the node's current Node is the only owner of a mirror pod, and its controller.
fn check_owner<'a>(
    cluster: &dyn ObjectReader,
    node: &'a str,
    pod: &Value,
) -> Result<(), Denial<'a>> {
    let owners =
        pod["metadata"]["ownerReferences"].as_array().map(Vec::as_slice).unwrap_or_default();
    let owner = match owners {
        [] => return Err(Denial::NotOwner { node }),
        [owner] => owner,
        _ => return Err(Denial::SeveralOwners { node }),
    };
    let is_own_node =
        owner["apiVersion"] == "v1" && owner["kind"] == "Node" && owner["name"] == node;
    if !is_own_node {
        return Err(Denial::NotOwner { node });
    }
    if owner["controller"] != true {
        return Err(Denial::NotController { node });
    }
    if owner["blockOwnerDeletion"] == true {
        return Err(Denial::BlocksOwnerDeletion { node });
    }

    let stored = cluster.get("nodes", "", node).ok_or(Denial::OwnerNotFound { node })?;
    let stored = stored.uid.to_string();
    let named = owner["uid"].as_str().unwrap_or_default();
    if named != stored {
        return Err(Denial::WrongOwnerUid { node, named: named.into(), stored });
    }
    Ok(())
}

/// Checks that the node may make this update of a pod's status.
pub(super) fn check_status<'a>(node: &'a str, old: &Value, new: &Value) -> Result<(), Denial<'a>> {
    if old["spec"]["nodeName"] != node {
        return Err(Denial::UpdatesForeignPod { node });
    }
    let labels = |pod: &Value| pod["metadata"]["labels"].as_object().cloned().unwrap_or_default();
    if labels(old) != labels(new) {
        return Err(Denial::ChangesPodLabels { node });
    }
    // Without the annotation, a pod that the node has created itself would give it tokens.
    if references::is_mirror(old) != references::is_mirror(new) {
        return Err(Denial::ChangesMirrorAnnotation { node });
    }
    if resource_claims(old).ne(resource_claims(new)) {
        return Err(Denial::ChangesResourceClaims { node });
    }
    // The node may read the claim named here, so it must not choose the name.
    if old["status"]["extendedResourceClaimStatus"] != new["status"]["extendedResourceClaimStatus"]
    {
        return Err(Denial::ChangesExtendedResourceClaim { node });
    }
    Ok(())
}

/// Returns each claim in a pod's status: its name in the pod, and the name of its ResourceClaim.
fn resource_claims(pod: &Value) -> impl Iterator<Item = (&Value, &Value)> {
    let claims = pod["status"]["resourceClaimStatuses"].as_array().into_iter().flatten();
    claims.map(|claim| (&claim["name"], &claim["resourceClaimName"]))
}
