//! The Job controller: runs pods until enough of them have succeeded.
//!
//! One atomic command removes a pod's tracking finalizer and updates the Job's counts, so each pod
//! is counted exactly once. Kubernetes needs two steps and `status.uncountedTerminatedPods`, which
//! is always empty here. Pods without the finalizer are never counted.
//!
//! `decide` lists the steps of a decision, `reconcile` counts the pods, `running` creates and
//! deletes them, and `finish` ends the Job. Once a Job's result is decided it never changes, and
//! the Job gets no more pods.
mod backoff;
mod backoff_limit_per_index;
mod decide;
mod failure_policy;
mod finish;
mod indexes;
mod new_pod;
mod pods;
mod reconcile;
mod running;
mod spec;
mod success_policy;

use crate::framework::binds;
use crate::framework::controller::Controller;
use crate::framework::objects::ObjectError;
use crate::framework::owner_references::{
    adoptable, controller_key, controller_reference, with_owner,
};
use crate::framework::pods::PodSummary;
use crate::framework::retry_rejected;
use crate::framework::writes::{drop_finalizer, replace};
use api::typed::batch_v1::Job;
use api::typed::core_v1::Pod;
use model::decision::Decision;
use model::object::Object;
use model::object::key::Key;
use model::watch_event::{EventType, WatchEvent};
use pods::{TRACKING, tracked};
use std::sync::Arc;
use store::context::Context;
use store::view::View;

/// Keys are Jobs, orphaned pods, and pods that may still have the tracking finalizer of a deleted
/// Job.
pub(crate) const CONTROLLER: Controller = Controller { name: "job", keys, all, decide };

fn keys(event: &WatchEvent, view: &View) -> Vec<Key> {
    let object = &event.object;
    let deleted = event.event_type == EventType::Deleted;
    match &*object.key.resource {
        Job::RESOURCE => {
            let mut keys = vec![object.key.clone()];
            if deleted {
                keys.extend(
                    view.list_by_owner(object.uid)
                        .filter(|pod| has_finalizers_without_job(view, pod))
                        .map(|pod| pod.key.clone()),
                );
            }
            keys
        }
        Pod::RESOURCE if binds::keeps_controller(event, view, Job::RESOURCE) => Vec::new(),
        Pod::RESOURCE => {
            let states = [Some(object), event.before.as_ref()];
            let mut keys: Vec<Key> = states
                .into_iter()
                .flatten()
                .filter_map(|pod| controller_key(pod, Job::KIND, Job::RESOURCE))
                .collect();
            keys.dedup();
            if !deleted
                && (has_finalizers_without_job(view, object) || may_be_adopted(view, object))
            {
                keys.push(object.key.clone());
            }
            keys
        }
        _ => retry_rejected::keys(event, view, Job::RESOURCE),
    }
}

fn all(view: &View) -> Vec<Key> {
    let pods = view
        .list(Pod::RESOURCE, None)
        .filter(|pod| has_finalizers_without_job(view, pod) || may_be_adopted(view, pod));
    view.list(Job::RESOURCE, None).chain(pods).map(|object| object.key.clone()).collect()
}

/// Reconciles a Job. For a pod, it removes a finalizer that no Job would remove, or finds an owner.
fn decide(context: Context<'_>, key: &Key) -> Result<Decision, ObjectError> {
    let view = context.view;
    let Some(object) = view.get_key(key) else { return Ok(Decision::idle()) };
    if &*key.resource != Pod::RESOURCE {
        return decide::decide(context, object);
    }
    if has_finalizers_without_job(view, object) && tracked(object) {
        let write = drop_finalizer(object, TRACKING);
        return Ok(Decision::one(write.into_iter().collect(), "no Job tracks the pod"));
    }
    Ok(if may_be_adopted(view, object) { adopt(view, object)? } else { Decision::idle() })
}

/// Returns the Job that controls `pod`, if it exists.
fn job<'a>(view: &'a View, pod: &Object) -> Option<&'a Arc<Object>> {
    let owner = pod.facet.controller().filter(|owner| &*owner.kind == Job::KIND)?;
    view.get(Job::RESOURCE, &pod.key.namespace, &owner.name).filter(|job| job.uid.0 == owner.uid)
}

/// Whether `pod` has finalizers but no existing Job.
fn has_finalizers_without_job(view: &View, pod: &Object) -> bool {
    pod.facet.finalizers && job(view, pod).is_none()
}

/// Whether `pod` is an orphan with labels, in a namespace that has a Job.
fn may_be_adopted(view: &View, pod: &Object) -> bool {
    adoptable(pod)
        && !pod.facet.labels.is_empty()
        && view.count(Job::RESOURCE, Some(&pod.key.namespace)) > 0
}

/// Gives an orphaned pod to the oldest Job that selects it. A finished pod is not adopted, because
/// another Job may have counted it.
fn adopt(view: &View, pod: &Arc<Object>) -> Result<Decision, ObjectError> {
    if PodSummary::read(pod).finished() {
        return Ok(Decision::idle());
    }
    let jobs = view
        .list(Job::RESOURCE, Some(&pod.key.namespace))
        .filter(|job| job.facet.deleting.is_none());
    let selects = |job: &&Arc<Object>| decide::would_adopt(job, pod);
    let Some(job) = jobs.filter(selects).min_by_key(|job| (job.created, job.key.clone())) else {
        return Ok(Decision::idle());
    };
    let mut value = with_owner(pod, controller_reference(Job::API_VERSION, Job::KIND, job));
    pods::track(&mut value);
    Ok(Decision::one(
        replace(pod, &value)?.into_iter().collect(),
        format!("adopted by {}", job.key.name),
    ))
}
