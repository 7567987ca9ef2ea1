//! Asks webhooks and policies about the scheduler's binds (upstream: the binding cycle of
//! kube-scheduler). See `api::admission::bind_review`.
//!
//! Each review is a key, so a slow webhook delays only the pods that it must see.
use crate::framework::controller::Controller;
use crate::framework::events;
use crate::framework::objects::ObjectError;
use crate::framework::writes::{remove, replace};
use api::admission::bind_review::{self, ADMITTED, BindReview, REFUSED, RESOURCE};
use api::event_recorder::KubernetesEvent;
use api::kinds::conditions::{self, StatusCondition};
use api::kinds::core::pod::conditions::POD_SCHEDULED;
use api::typed::core_v1::{Pod, PodCondition};
use model::answers::Action;
use model::command::Write;
use model::decision::Decision;
use model::object::Object;
use model::object::key::Key;
use model::watch_event::WatchEvent;
use store::context::Context;
use store::view::View;

pub(crate) const CONTROLLER: Controller = Controller { name: "bind_review", keys, all, decide };

fn keys(event: &WatchEvent, _view: &View) -> Vec<Key> {
    let key = &event.object.key;
    if &*key.resource == RESOURCE { vec![key.clone()] } else { Vec::new() }
}

fn all(view: &View) -> Vec<Key> {
    view.list(RESOURCE, None).map(|review| review.key.clone()).collect()
}

/// Marks the review as admitted. That write is a question, so it happens only if admission allows
/// the Binding. After a refusal, the review is deleted, which frees the pod's place.
fn decide(context: Context<'_>, key: &Key) -> Result<Decision, ObjectError> {
    let Some(object) = context.view.get_key(key) else { return Ok(Decision::idle()) };
    let Some(pod) = waiting_pod(context.view, object) else { return Ok(Decision::idle()) };
    if let Some(refusal) = context.answers.refusal(key, Action::Bind) {
        let mut writes = report(context, pod, refusal)?;
        writes.push(remove(object));
        return Ok(Decision::one(writes, "admission has refused the bind"));
    }

    let mut review = object.value();
    review[ADMITTED] = true.into();
    Ok(Decision::one(Vec::from_iter(replace(object, &review)?), "admission allows the bind"))
}

/// Returns the pod that waits for the answer to this review. The scheduler handles all others.
fn waiting_pod<'a>(view: &'a View, object: &Object) -> Option<&'a Object> {
    let review = BindReview::read(object).filter(|review| !review.is_admitted)?;
    let pod = view.get_key(&review.pod)?;
    let is_bound = pod.facet.field("spec.nodeName").is_some_and(|node| !node.is_empty());
    (bind_review::is_about(object, pod) && !is_bound).then_some(pod)
}

/// Returns the condition and the Event of a refused pod. The scheduler computes its pause from the
/// condition's times, which are those of the first and of the last refusal.
fn report(context: Context<'_>, pod: &Object, refusal: &str) -> Result<Vec<Write>, ObjectError> {
    let Context { view, now, .. } = context;
    let mut value = pod.value();
    let old = conditions::find(&value, POD_SCHEDULED).map(PodCondition::new);
    let old = old.filter(|old| old.reason() == REFUSED);
    let since = old.and_then(|old| old.last_transition_time().millis()).unwrap_or(now);
    let message = &format!("running Bind plugin \"DefaultBinder\": {refusal}");
    let refused =
        StatusCondition { kind: POD_SCHEDULED, status: "False", reason: REFUSED, message };
    conditions::replace(&mut value, refused, since, Some(now));
    Pod::FIELD.status().nominated_node_name().remove(&mut value);

    let component = Pod::new(&value).spec().scheduler_name();
    let event = KubernetesEvent { component, warning: true, reason: "FailedScheduling", message };
    Ok(replace(pod, &value)?.into_iter().chain(events::write(view, &value, event, now)).collect())
}
