//! Requeues workloads when an input of admission changes, so that rejected pods are retried.
use api::typed::core_v1::{Namespace, ServiceAccount};
use api::typed::scheduling_v1::PriorityClass;
use model::object::key::Key;
use model::watch_event::{EventType, WatchEvent};
use store::view::View;

/// Returns the objects of `resource` whose pods admission may treat differently after this event.
pub(crate) fn keys(event: &WatchEvent, view: &View, resource: &str) -> Vec<Key> {
    let key = &event.object.key;
    let namespace = match &*key.resource {
        "limitranges" | ServiceAccount::RESOURCE => Some(&*key.namespace),
        // The namespace's labels set the pod security level.
        Namespace::RESOURCE if event.event_type != EventType::Deleted => {
            let before = event.before.as_ref().map(|before| &before.facet.labels);
            if before == Some(&event.object.facet.labels) {
                return Vec::new();
            }
            Some(&*key.name)
        }
        PriorityClass::RESOURCE | "runtimeclasses.node.k8s.io" => None,
        _ => return Vec::new(),
    };
    view.list(resource, namespace).map(|object| object.key.clone()).collect()
}
