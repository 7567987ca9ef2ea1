//! Computes a budget's expected pod count from the scale of the pods' controllers.
use crate::framework::owner_lookup::{OwnerLookup, find};
use crate::framework::pods::PodSummary;
use api::kinds::apiextensions::custom_resource_definition::outline::DEFINITIONS;
use api::kinds::custom;
use api::typed::apps_v1::{Deployment, ReplicaSet, StatefulSet};
use api::typed::core_v1::ReplicationController;
use api::typed::meta_v1::OwnerReference;
use api::typed::{AnyObject, FromJson, List};
use api::unstructured::at;
use model::object::Object;
use std::collections::{BTreeMap, BTreeSet};
use store::view::View;

/// The built-in resources that have a scale.
pub(super) const BUILT_IN: [&str; 4] = [
    Deployment::RESOURCE,
    ReplicaSet::RESOURCE,
    StatefulSet::RESOURCE,
    ReplicationController::RESOURCE,
];

/// Sums the replicas of the distinct controllers of `pods`. Pods without a controller are ignored.
///
/// # Errors
/// A controller is missing or has no scale subresource.
pub(super) fn expected(view: &View, pods: &[PodSummary]) -> Result<i64, String> {
    let mut scales: BTreeMap<u128, i64> = BTreeMap::new();
    let mut seen = BTreeSet::new();
    for pod in pods {
        let Some(controller) = pod.object.facet.controller() else { continue };
        if !seen.insert(controller.uid) {
            continue;
        }
        let Some(object) = find_controller(view, &pod.object) else {
            return Err(format!("found no controllers for pod {:?}", &*pod.object.key.name));
        };
        let object = deployment_of(view, object);
        scales.insert(object.uid.0, replicas(view, object)?);
    }
    Ok(scales.values().fold(0, |sum, scale| sum.saturating_add(*scale)))
}

fn find_controller<'a>(view: &'a View, object: &Object) -> Option<&'a Object> {
    let owners = AnyObject::FIELD.metadata().owner_references().decode(object);
    let controller = List::<OwnerReference<'_>>::from_json(&owners)
        .iter()
        .find(|owner| owner.controller() == Some(true))?;
    match find(view, &object.key.namespace, controller) {
        OwnerLookup::Found(owner) => Some(owner),
        _ => None,
    }
}

/// Returns the Deployment that controls a ReplicaSet, or otherwise `object` itself.
fn deployment_of<'a>(view: &'a View, object: &'a Object) -> &'a Object {
    let of_deployment = &*object.key.resource == ReplicaSet::RESOURCE
        && object.facet.controller().is_some_and(|owner| &*owner.kind == Deployment::KIND);
    if !of_deployment {
        return object;
    }
    find_controller(view, object).unwrap_or(object)
}

/// Returns the desired replicas of a controller. For a custom kind it follows the path of the
/// subresource `scale`, and prefers the version in which the object is stored.
fn replicas(view: &View, object: &Object) -> Result<i64, String> {
    let resource = &*object.key.resource;
    if BUILT_IN.contains(&resource) {
        // All these kinds have their scale in the same field.
        return Ok(ReplicaSet::FIELD.spec().replicas().decode(object).as_i64().unwrap_or(1));
    }
    let value = object.value();
    let kinds = view.get(DEFINITIONS, "", resource).map(|found| custom::from_object(found));
    let scaled = kinds.into_iter().flatten().filter(|kind| kind.scale.is_some());
    let stored = AnyObject::new(&value).api_version();
    let paths = scaled.min_by_key(|kind| kind.api_version() != stored).and_then(|kind| kind.scale);
    let path = paths
        .ok_or_else(|| format!("{resource} does not implement the scale subresource"))?
        .spec_replicas;
    Ok(at(&value, &path.replace('.', "/")).as_i64().unwrap_or(0))
}
