//! The HorizontalPodAutoscaler controller: scales a workload by the CPU and memory usage of its
//! pods, and by custom and external metrics.
//!
//! A controller reads only the log, so scaling takes two commands. The leader records a measurement
//! in the autoscaler ([`Query`]), and this controller decides on it. A measurement is recorded only
//! if it changes the decision or differs clearly from the last one.
mod behavior;
mod measurement;
mod metric;
mod metrics_api;
mod query;
mod reconcile;
mod target;

use crate::framework::controller::Controller;
use crate::framework::objects::ObjectError;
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

fn keys(event: &WatchEvent, view: &View) -> Vec<Key> {
    let object = &event.object;
    let key = &event.object.key;
    if view.count(RESOURCE, None) == 0 {
        return Vec::new();
    }
    let spec_changed = event.event_type == EventType::Deleted
        || event
            .before
            .as_ref()
            .is_none_or(|before| before.facet.generation != object.facet.generation);
    let naming = |name: &str| {
        target::autoscalers_naming(view, &key.namespace, name).map(|found| found.key.clone())
    };
    match &*key.resource {
        // Autoscalers with the same target block each other.
        RESOURCE if spec_changed => {
            let versions = event.before.iter().chain([object]);
            versions
                .flat_map(|version| {
                    naming(
                        HorizontalPodAutoscaler::new(&version.value())
                            .spec()
                            .scale_target_ref()
                            .name(),
                    )
                })
                .collect()
        }
        RESOURCE => vec![key.clone()],
        DEFINITIONS => {
            let version = HorizontalPodAutoscaler::FIELD.spec().scale_target_ref().api_version();
            let autoscalers = view.list(RESOURCE, None);
            let of_group = autoscalers.filter(|one| one.mentions(&version, outline::group(object)));
            of_group.map(|autoscaler| autoscaler.key.clone()).collect()
        }
        APIService::RESOURCE => all(view),
        _ if api::parts::is_key(key) => all(view),
        resource if spec_changed && target::may_have_scale(view, resource) => {
            naming(&key.name).collect()
        }
        _ => Vec::new(),
    }
}

fn all(view: &View) -> Vec<Key> {
    view.list(RESOURCE, None).map(|autoscaler| autoscaler.key.clone()).collect()
}

fn decide(Context { view, now, .. }: Context<'_>, key: &Key) -> Result<Decision, ObjectError> {
    let Some(object) = reconcile::active(view, key) else { return Ok(Decision::idle()) };
    reconcile::decide(view, object, object.value(), now)
}
