//! Removes the protection finalizer from deleted claims, volumes and VolumeAttributesClasses that
//! are no longer in use (upstream: `pvcprotection`, `pvprotection`, `vacprotection`).
//!
//! A claim is in use while a bound pod refers to it, and a volume while it is bound. The admission
//! plug-in `StorageObjectInUseProtection` adds the finalizers.
use crate::framework::controller::Controller;
use crate::framework::writes::drop_finalizer;
use api::admission::storage_object_in_use_protection::{CLAIM, CLASS, VOLUME};
use api::kinds::core::pod::references::volume_claims;
use api::typed::core_v1::{PersistentVolume, PersistentVolumeClaim, Pod};
use api::typed::{AnyObject, VolumePhase};
use model::decision::Decision;
use model::injected_bugs::{Bug, injected};
use model::object::Object;
use model::object::key::Key;
use model::watch_event::{EventType, WatchEvent};
use store::context::Context;
use store::view::View;

/// Keys are the objects that are being deleted.
pub(crate) const CONTROLLER: Controller = Controller {
    name: "storage_protection",
    keys,
    all,
    decide: |context, key| Ok(decide(context, key)),
};

const CLASSES: &str = api::kinds::storage::volume_attributes_class::STRATEGY.resource;
const PROTECTED: [&str; 3] = [PersistentVolumeClaim::RESOURCE, PersistentVolume::RESOURCE, CLASSES];

fn is_finalizing(object: &Object) -> bool {
    object.facet.deleting.is_some() && object.facet.finalizers
}

fn keys(event: &WatchEvent, view: &View) -> Vec<Key> {
    let object = &event.object;
    let ending = event.event_type == EventType::Deleted || object.facet.deleting.is_some();
    match &*object.key.resource {
        resource if PROTECTED.contains(&resource) => {
            // A claim or a volume may have been the last user of a class, so all classes are
            // checked.
            let own = if resource == CLASSES { None } else { view.get_key(&object.key) };
            let affected = view.list(CLASSES, None).chain(own);
            affected
                .filter(|object| is_finalizing(object))
                .map(|object| object.key.clone())
                .collect()
        }
        // A pod releases its claims when it is deleted, and its ephemeral claims when it has shut
        // down.
        Pod::RESOURCE
            if ending
                && view.count(PersistentVolumeClaim::RESOURCE, Some(&object.key.namespace)) > 0 =>
        {
            let pod = object.value();
            let claims = volume_claims(&pod).map(|claim| {
                Key::new(PersistentVolumeClaim::RESOURCE, &object.key.namespace, &claim.name)
            });
            claims
                .filter(|key| view.get_key(key).is_some_and(|claim| is_finalizing(claim)))
                .collect()
        }
        _ => Vec::new(),
    }
}

fn all(view: &View) -> Vec<Key> {
    let objects = PROTECTED.iter().flat_map(|resource| view.list(resource, None));
    objects.filter(|object| is_finalizing(object)).map(|object| object.key.clone()).collect()
}

/// Whether a volume or a claim has this VolumeAttributesClass, or is changing to it.
fn is_class_used(view: &View, name: &str) -> bool {
    // A volume's spec has the same field.
    let spec = PersistentVolumeClaim::FIELD.spec().volume_attributes_class_name();
    let status = PersistentVolumeClaim::FIELD.status();
    let current = status.current_volume_attributes_class_name();
    let target = status.modify_volume_status().target_volume_attributes_class_name();
    let volumes = view.list(PersistentVolume::RESOURCE, None);
    let mut users = volumes.chain(view.list(PersistentVolumeClaim::RESOURCE, None));
    users.any(|user| [&spec, &current, &target].iter().any(|field| field.decode(user) == name))
}

/// Whether a pod that is bound to a node uses the claim.
fn used(view: &View, claim: &Object) -> bool {
    let pods = view.list(Pod::RESOURCE, Some(&claim.key.namespace));
    // An unbound pod is never scheduled with a claim that is being deleted.
    let mut bound =
        pods.filter(|pod| pod.facet.field("spec.nodeName").is_some_and(|node| !node.is_empty()));
    bound.any(|pod| {
        may_use(pod, claim)
            && pod_uses_claim(pod, claim)
            && (pod.facet.deleting.is_none() || !injected(Bug::ClaimReleasedEarly))
    })
}

/// Whether the pod names the claim, or the claim may be an ephemeral one that is named after the
/// pod. Only such pods need to be decoded.
fn may_use(pod: &Object, claim: &Object) -> bool {
    claim.key.name.starts_with(&*pod.key.name)
        || pod.mentions(&Pod::FIELD.spec().volumes(), &claim.key.name)
}

/// Whether the pod keeps the claim in use. An ephemeral claim counts only if the pod controls it
/// and has not shut down. Otherwise, a foreground deletion would make pod and claim wait for each
/// other (Kubernetes: `podUsesPVC`).
fn pod_uses_claim(pod: &Object, claim: &Object) -> bool {
    let value = pod.value();
    let controlled =
        claim.facet.owners.iter().any(|owner| owner.controller && owner.uid == pod.uid.0);
    let shut_down = pod.facet.deleting.is_some()
        && Pod::new(&value).metadata().deletion_grace_period_seconds() == Some(0);
    volume_claims(&value).any(|mounted| {
        *mounted.name == *claim.key.name && (!mounted.ephemeral || controlled && !shut_down)
    })
}

fn decide(Context { view, .. }: Context<'_>, key: &Key) -> Decision {
    let Some(object) = view.get_key(key).filter(|object| is_finalizing(object)) else {
        return Decision::idle();
    };
    let value = object.value();
    let (finalizer, used) = match &*key.resource {
        PersistentVolumeClaim::RESOURCE => (CLAIM, used(view, object)),
        CLASSES => (CLASS, is_class_used(view, &key.name)),
        _ => (VOLUME, PersistentVolume::new(&value).status().phase() == VolumePhase::Bound),
    };
    if used || !AnyObject::new(&value).metadata().finalizers().contains(finalizer) {
        return Decision::idle();
    }
    Decision::one(drop_finalizer(object, finalizer).into_iter().collect(), "no longer in use")
}
