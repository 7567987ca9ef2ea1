//! The HorizontalPodAutoscaler controller: scales a workload by the CPU and memory usage of its
//! pods, and by custom and external metrics.
//!
//! A controller reads only the log, so scaling takes two commands. The leader records a measurement
//! in the autoscaler's memory ([`Query`]), and this controller decides on it. A measurement is
//! recorded only if it changes the decision or differs clearly from the last one.
mod behavior;
mod measurement;
mod metric;
mod metrics_api;
mod query;
mod reconcile;
mod target;

use crate::framework::controller::Controller;
use crate::framework::objects::ObjectError;
use api::controller_memory;
use api::kinds::apiextensions::custom_resource_definition::outline::{self, DEFINITIONS};
use api::kinds::autoscaling::horizontal_pod_autoscaler::RESOURCE;
use api::typed::apiregistration_v1::APIService;
use api::typed::autoscaling_v2::HorizontalPodAutoscaler;
pub use metrics_api::MetricsRequest;
use model::decision::Decision;
use model::object::key::Key;
use model::watch_event::{EventType, WatchEvent};
pub use query::{Query, Readings};
use store::context::Context;
use store::view::View;

pub(crate) const CONTROLLER: Controller =
    Controller { name: "horizontal_pod_autoscaler", keys, all, decide };

/// Returns the autoscalers that the event affects. Changes of pods queue none: the leader turns
/// their usage into a measurement, which changes the autoscaler's memory.
fn keys(event: &WatchEvent, view: &View) -> Vec<Key> {
    let object = &event.object;
    let key = &event.object.key;

    // Any kind can be a target, so this check saves work for every event.
    if view.count(RESOURCE, None) == 0 {
        return Vec::new();
    }

    let spec_changed = event.event_type == EventType::Deleted
        || event
            .before
            .as_ref()
            .is_none_or(|before| before.facet.generation != object.facet.generation);
    match &*key.resource {
        // Autoscalers with the same target block each other, so those of the old and of the new
        // target are affected.
        RESOURCE if spec_changed => {
            let versions = event.before.iter().chain([object]);
            versions
                .flat_map(|version| {
                    let value = version.value();
                    let target = HorizontalPodAutoscaler::new(&value).spec().scale_target_ref();
                    keys_naming(view, &key.namespace, target.name())
                })
                .collect()
        }
        RESOURCE => vec![key.clone()],
        controller_memory::RESOURCE => {
            let owner = controller_memory::owner(object);
            Vec::from_iter(owner.filter(|owner| &*owner.resource == RESOURCE))
        }
        // A definition or an APIService can change whether a target's kind has a scale.
        DEFINITIONS => {
            let version = HorizontalPodAutoscaler::FIELD.spec().scale_target_ref().api_version();
            let autoscalers = view.list(RESOURCE, None);
            let of_group =
                autoscalers.filter(|found| found.mentions(&version, outline::group(object)));
            of_group.map(|autoscaler| autoscaler.key.clone()).collect()
        }
        APIService::RESOURCE => all(view),
        // This ConfigMap switches the controller on and off.
        _ if api::parts::is_key(key) => all(view),
        // The object may be a target, and another writer may have changed its replicas.
        resource if spec_changed && target::may_have_scale(view, resource) => {
            keys_naming(view, &key.namespace, &key.name).collect()
        }
        _ => Vec::new(),
    }
}

/// Returns the keys of the autoscalers whose target may be called `name`.
fn keys_naming<'a>(
    view: &'a View,
    namespace: &str,
    name: &str,
) -> impl Iterator<Item = Key> + use<'a> {
    target::autoscalers_naming(view, namespace, name).map(|found| found.key.clone())
}

fn all(view: &View) -> Vec<Key> {
    view.list(RESOURCE, None).map(|autoscaler| autoscaler.key.clone()).collect()
}

fn decide(Context { view, now, .. }: Context<'_>, key: &Key) -> Result<Decision, ObjectError> {
    let Some(object) = reconcile::active(view, key) else { return Ok(Decision::idle()) };
    reconcile::decide(view, object, controller_memory::load(view, object), now)
}
