//! Selects the watch events that need a decision (upstream: `eventhandlers.go` and queueing hints).
use crate::cluster::node::filters_equally;
use crate::limits::CATCH_UP_CHANGES;
use crate::pod::obstacle::is_too_large;
use crate::pod::resize::Allocation;
use crate::pod::{is_finished, node_name, scheduling_gates};
use crate::profile::configuration::is_config_map;
use api::admission::{bind_review, configuration};
use api::kinds::scheduling::pod_group;
use api::typed::apps_v1::{ReplicaSet, StatefulSet};
use api::typed::core_v1::{ConfigMap, Namespace, Node, Pod, ReplicationController, Service};
use model::injected_bugs::{Bug, injected};
use model::object::{Object, raw};
use model::watch_event::{EventType, WatchEvent};

/// Whether the event may change the result for a pending pod. A few other events count too, so that
/// the cache does not fall far behind.
pub(crate) fn needs_decision(event: &WatchEvent) -> bool {
    let key = &event.object.key;
    let object = &*event.object;
    let old = event.before.as_deref();
    let new = (event.event_type != EventType::Deleted).then_some(object);
    let differs =
        |same: fn(&Object, &Object) -> bool| old.zip(new).is_none_or(|(old, new)| !same(old, new));
    let catch_up = object.hash.is_multiple_of(CATCH_UP_CHANGES);
    match &*key.resource {
        Pod::RESOURCE => {
            let changes_footprint = || {
                let after = new.and_then(footprint);
                old.and_then(footprint) != after
                    && (after.is_some() || !injected(Bug::FreedResourcesNotNoticed))
            };
            catch_up || changes_footprint() || new.into_iter().chain(old).any(is_queued)
        }
        Node::RESOURCE => catch_up || differs(filters_equally),
        Namespace::RESOURCE => differs(|old, new| old.facet.labels == new.facet.labels),
        // These selectors define the pods that a profile's default constraints spread.
        Service::RESOURCE => {
            differs(|old, new| same_field(old, new, &Service::FIELD.spec().selector()))
        }
        ReplicationController::RESOURCE => differs(|old, new| {
            same_field(old, new, &ReplicationController::FIELD.spec().selector())
        }),
        ReplicaSet::RESOURCE | StatefulSet::RESOURCE => event.event_type != EventType::Modified,
        ConfigMap::RESOURCE => is_config_map(key) || api::parts::is_key(key),
        pod_group::RESOURCE | bind_review::RESOURCE => true,
        resource if configuration::RESOURCES.contains(&resource) => true,
        resource => api::volume_binding::INPUTS.contains(&resource),
    }
}

/// Returns the mutable fields by which a pod on a node can keep other pods out.
fn footprint(pod: &Object) -> Option<impl PartialEq> {
    let node = node_name(pod)?;
    if is_finished(pod) {
        return None;
    }
    Some((
        node,
        &pod.facet.labels,
        &pod.facet.amounts,
        pod.facet.deleting.is_some(),
        Allocation::of(pod),
        is_too_large(pod),
    ))
}

/// Whether the pod waits for a node, and no gate holds it back.
fn is_queued(pod: &Object) -> bool {
    node_name(pod).is_none()
        && pod.facet.deleting.is_none()
        && !is_finished(pod)
        && scheduling_gates(pod).next().is_none()
}

fn same_field(old: &Object, new: &Object, path: &[&str]) -> bool {
    raw::get(&old.bytes, path) == raw::get(&new.bytes, path)
}
