//! Keeps the objects that a caller may not read from deciding a forecast.
//!
//! A user who may create pods can find out with real ones what fits on the nodes, which labels they
//! have, and what a quota allows. Any other user must not find that out by forecasts. So for such a
//! user the copy has no hidden quotas, and its pods start without a node if the nodes or their pods
//! are hidden.
use super::copy::ACTOR;
use crate::past::Past;
use api::kinds::core::limit_range;
use api::typed::core_v1::{
    PersistentVolume, PersistentVolumeClaim, Pod, PodTemplateSpec, ResourceQuota,
};
use api::typed::node_v1::RuntimeClass;
use api::typed::scheduling_v1::PriorityClass;
use controllers::framework::writes::remove;
use model::command::{Change, Write};
use model::watch_event::{EventType, WatchEvent};
use reconciler::Reconciler;
use reconciler::cluster_model::{Model, pods};
use std::collections::BTreeSet;

/// The controllers that decide from the list of nodes.
const READERS_OF_NODES: [&str; 2] = ["daemon_set", "pod_gc"];

/// Whether the scheduler places the pods of the copy.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Placement {
    Scheduled,
    /// Each new pod starts, whatever the nodes are like.
    Supposed,
}

impl Placement {
    pub(super) fn model(self, past: Past<'_>) -> Model {
        if self == Self::Scheduled {
            return Model::new(past.present, past.now);
        }
        let mut reconcilers = Reconciler::builtin();
        reconcilers.retain(|reconciler| {
            !reconciler.is_scheduler() && !READERS_OF_NODES.contains(&reconciler.name())
        });
        let mut model = Model::with_reconcilers(past.present, past.now, reconcilers);
        model.starts_pods = false;
        model
    }
}

/// Whether the event creates a pod.
pub(super) fn is_new_pod(event: &WatchEvent) -> bool {
    event.event_type == EventType::Added && &*event.object.key.resource == Pod::RESOURCE
}

/// Starts the pod of the event, as `Placement::Supposed` does.
pub(super) fn start(model: &mut Model, event: &WatchEvent) {
    let pod = model.view().get_key(&event.object.key);
    if let Some(write) = pod.and_then(|pod| pods::start(model.view(), pod, model.now())) {
        model.write(ACTOR, ACTOR, vec![write]);
    }
}

/// The writes that remove the hidden quotas and LimitRanges from the namespaces of `writes`.
pub(super) fn without_limits(past: Past<'_>, writes: &[Write]) -> Vec<Write> {
    let namespaces = BTreeSet::from_iter(writes.iter().map(|write| &*write.key.namespace));
    let mut removals = Vec::new();
    for namespace in namespaces.into_iter().filter(|namespace| !namespace.is_empty()) {
        for resource in [ResourceQuota::RESOURCE, limit_range::STRATEGY.resource] {
            let limits = past.present.list(resource, Some(namespace));
            let hidden = limits.filter(|limit| !past.access.may_read(limit));
            removals.extend(hidden.map(|limit| remove(limit)));
        }
    }
    removals
}

/// Whether admission or a controller would compare a value of the written object with an object
/// that the caller may not read. Its complaint would tell the other value, or confirm a guess.
/// `is_hidden` takes a resource.
pub(super) fn is_compared_with_hidden(
    past: Past<'_>,
    is_hidden: &dyn Fn(&str) -> bool,
    write: &Write,
) -> bool {
    let Change::Put(body) = &write.change else { return false };
    let value = model::json::value(&body.text).unwrap_or_default();
    if &*write.key.resource == PersistentVolumeClaim::RESOURCE {
        let volume = |claim| PersistentVolumeClaim::new(claim).spec().volume_name();
        let stored =
            past.present.get_key(&write.key).map(|claim| claim.value()).unwrap_or_default();
        return volume(&value) != volume(&stored) && is_hidden(PersistentVolume::RESOURCE);
    }

    let kind = past.kinds.by_resource(&write.key.resource);
    let Some(template) = kind.and_then(|kind| api::kinds::pod_template(kind, &value)) else {
        return false;
    };
    let spec = PodTemplateSpec::new(template).spec().json();
    let has_any = |fields: &[&str]| fields.iter().any(|field| !spec[field].is_null());
    has_any(&["priority", "preemptionPolicy"]) && is_hidden(PriorityClass::RESOURCE)
        || has_any(&["runtimeClassName"])
            && has_any(&["nodeSelector", "overhead"])
            && is_hidden(RuntimeClass::RESOURCE)
}
