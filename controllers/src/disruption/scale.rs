//! Computes a budget's expected pod count from the scale of the pods' controllers.
use crate::framework::owner_lookup::{OwnerLookup, find};
use crate::framework::pods::Pod;
use api::typed::meta_v1::OwnerReference;
use api::unstructured::{at, list, number, text};
use model::object::Object;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use store::view::View;

/// The built-in resources that have a scale.
pub(super) const BUILT_IN: [&str; 4] =
    ["deployments.apps", "replicasets.apps", "statefulsets.apps", "replicationcontrollers"];

/// Sums the replicas of the distinct controllers of `pods`. Pods without a controller are ignored.
///
/// # Errors
/// A controller is missing or has no scale subresource.
pub(super) fn expected(view: &View, pods: &[Pod]) -> Result<i64, String> {
    let mut scales: BTreeMap<u128, i64> = BTreeMap::new();
    let mut seen = Vec::new();
    for pod in pods {
        let Some(controller) = pod.object.facet.controller() else { continue };
        if seen.contains(&controller.uid) {
            continue;
        }
        seen.push(controller.uid);
        let owner = controller_of(&pod.object.value());
        let OwnerLookup::Found(object) =
            find(view, &pod.object.key.namespace, OwnerReference::new(&owner))
        else {
            return Err(format!("found no controllers for pod {:?}", &*pod.object.key.name));
        };
        let object = deployment_of(view, object);
        scales.insert(object.uid.0, replicas(view, object)?);
    }
    Ok(scales.values().fold(0, |sum, scale| sum.saturating_add(*scale)))
}

fn controller_of(value: &Value) -> Value {
    let owners = list(value, "/metadata/ownerReferences");
    owners.iter().find(|owner| owner["controller"] == true).cloned().unwrap_or_else(|| json!({}))
}

/// Returns the Deployment that controls a ReplicaSet, or otherwise `object` itself.
fn deployment_of<'a>(view: &'a View, object: &'a Object) -> &'a Object {
    let of_deployment = &*object.key.resource == "replicasets.apps"
        && object.facet.controller().is_some_and(|owner| &*owner.kind == "Deployment");
    if !of_deployment {
        return object;
    }
    match find(view, &object.key.namespace, OwnerReference::new(&controller_of(&object.value()))) {
        OwnerLookup::Found(deployment) => deployment,
        _ => object,
    }
}

fn replicas(view: &View, object: &Object) -> Result<i64, String> {
    let resource = &*object.key.resource;
    let value = object.value();
    if BUILT_IN.contains(&resource) {
        return Ok(number(&value, "/spec/replicas").unwrap_or(1));
    }
    let definition = view.get("customresourcedefinitions.apiextensions.k8s.io", "", resource);
    let definition = definition.map(|definition| definition.value()).unwrap_or_default();
    let scaled = |version: &&Value| {
        text(version, "/name") == text(&value, "/apiVersion").rsplit('/').next().unwrap_or("")
    };
    let version = list(&definition, "/spec/versions").iter().find(scaled);
    let path = version.map_or("", |version| text(version, "/subresources/scale/specReplicasPath"));
    if path.is_empty() {
        return Err(format!("{resource} does not implement the scale subresource"));
    }
    Ok(at(&value, &path.replace('.', "/")).as_i64().unwrap_or(0))
}
