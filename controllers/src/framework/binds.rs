//! Recognizes the events of binding a pod. They come by the thousand, and most controllers need no
//! decision for them.
use api::kinds::core::pod::binding;
use api::typed::apps_v1::ReplicaSet;
use model::watch_event::WatchEvent;
use store::view::View;

/// Whether the event is the binding of a pod to a node.
pub(crate) fn is_bind(event: &WatchEvent) -> bool {
    event.before.as_ref().is_some_and(|before| binding::is_bind(before, &event.object))
}

/// Whether the event binds a pod, and no workload of `resource` has to adopt or release the pod
/// because of it.
pub(crate) fn keeps_controller(event: &WatchEvent, view: &View, resource: &str) -> bool {
    let pod = &event.object;
    let Some(before) = event.before.as_ref().filter(|before| binding::is_bind(before, pod)) else {
        return false;
    };
    // A bind only adds labels, which cannot make `matchLabels` fail.
    before.facet.labels == pod.facet.labels
        || pod.facet.controller().is_some_and(|owner| {
            let workload = view.get(resource, &pod.key.namespace, &owner.name);
            workload.is_none_or(|workload| {
                // All workloads have their selector in the same field.
                let selector = ReplicaSet::FIELD.spec().selector();
                !workload.mentions(&selector, "matchExpressions")
            })
        })
}
