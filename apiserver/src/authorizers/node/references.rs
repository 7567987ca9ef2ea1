//! Decides whether an object is related to a node, directly or through the node's pods. Kubernetes'
//! node authorizer keeps a graph for this; Rutter searches the node's pods in the view.
use api::kinds::core::persistent_volume::{bound_claim, node_secrets};
use api::kinds::core::pod::references::{self, is_mirror};
use model::object::Object;
use model::object::key::Key;
use serde_json::Value;
use std::sync::Arc;
use store::view::View;

/// The resources that a node may access only if the object is related to it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ReferencedResource {
    Attachment,
    Claim,
    ConfigMap,
    Pod,
    ResourceClaim,
    ResourceSlice,
    Secret,
    ServiceAccount,
    Volume,
}

/// Whether the object names `node`, or a pod on `node` refers to it. References of mirror pods do
/// not count.
pub fn node_may_access(
    view: &View,
    node: &str,
    resource: ReferencedResource,
    namespace: &str,
    name: &str,
) -> bool {
    let on_node = |object: &Arc<Object>| object.facet.field("spec.nodeName") == Some(node);
    let pods = || pods_on(view, node).filter(|pod| &*pod.key.namespace == namespace);
    let quoted = Value::from(name).to_string();
    let candidates =
        || pods().filter(|pod| mentions(pod, &quoted)).filter_map(decode_unless_mirror);
    match resource {
        ReferencedResource::Pod => view.get("pods", namespace, name).is_some_and(on_node),
        ReferencedResource::ResourceSlice => {
            view.get("resourceslices.resource.k8s.io", "", name).is_some_and(on_node)
        }
        ReferencedResource::Attachment => view
            .get("volumeattachments.storage.k8s.io", "", name)
            .is_some_and(|attachment| attachment.value()["spec"]["nodeName"] == node),
        ReferencedResource::ServiceAccount => pods().any(|pod| {
            pod.facet.field("spec.serviceAccountName") == Some(name) && !is_mirror(&pod.value())
        }),
        ReferencedResource::Volume => view
            .get("persistentvolumes", "", name)
            .and_then(|volume| bound_claim(&volume.value()))
            .is_some_and(|claim| {
                node_may_access(
                    view,
                    node,
                    ReferencedResource::Claim,
                    &claim.namespace,
                    &claim.name,
                )
            }),
        ReferencedResource::Secret => {
            candidates().any(|pod| references::secrets(&pod).any(|secret| secret == name))
                || volume_needs_secret(view, node, &Key::new("secrets", namespace, name))
        }
        ReferencedResource::ConfigMap => {
            candidates().any(|pod| references::config_maps(&pod).any(|map| map == name))
        }
        ReferencedResource::ResourceClaim => {
            candidates().any(|pod| references::resource_claims(&pod).any(|claim| claim == name))
        }
        // The name of an ephemeral volume's claim does not appear in the pod.
        ReferencedResource::Claim => pods()
            .filter(|pod| mentions(pod, &quoted) || mentions(pod, "\"ephemeral\""))
            .filter_map(decode_unless_mirror)
            .any(|pod| references::volume_claims(&pod).any(|claim| claim.name == name)),
    }
}

/// Whether a PersistentVolume that a pod on `node` mounts needs the Secret.
fn volume_needs_secret(view: &View, node: &str, secret: &Key) -> bool {
    let has_claims = |pod: &&Arc<Object>| {
        mentions(pod, "\"persistentVolumeClaim\"") || mentions(pod, "\"ephemeral\"")
    };
    pods_on(view, node).filter(has_claims).any(|pod| {
        let Some(value) = decode_unless_mirror(pod) else { return false };
        references::volume_claims(&value)
            .filter_map(|claim| bound_volume(view, &pod.key.namespace, &claim.name))
            .any(|volume| node_secrets(&volume).any(|needed| needed == *secret))
    })
}

/// Returns the volume that a claim names, if the volume also names the claim.
fn bound_volume(view: &View, namespace: &str, claim: &str) -> Option<Value> {
    let claim = view.get("persistentvolumeclaims", namespace, claim)?;
    let volume =
        view.get("persistentvolumes", "", claim.value()["spec"]["volumeName"].as_str()?)?.value();
    (bound_claim(&volume)? == claim.key).then_some(volume)
}

fn pods_on<'a>(view: &'a View, node: &str) -> impl Iterator<Item = &'a Arc<Object>> {
    view.list_by_field("pods", "spec.nodeName", node)
}

/// Searches the pod's JSON, which is about a hundred times faster than decoding it.
fn mentions(pod: &Object, text: &str) -> bool {
    std::str::from_utf8(&pod.bytes).is_ok_and(|json| json.contains(text))
}

fn decode_unless_mirror(pod: &Arc<Object>) -> Option<Value> {
    Some(pod.value()).filter(|pod| !is_mirror(pod))
}
