//! Facts about pods and their owners that several checks read, without any code of the controllers.
use super::Evidence;
use super::counterexample::{Onset, Timeline};
use crate::world::clock::Nanos;
use api::kinds::conditions::is_true;
use model::object::Object;
use model::watch_event::{EventType, WatchEvent};
use store::view::View;

/// Whether the pod has a final phase.
pub(crate) fn has_ended(pod: &Object) -> bool {
    matches!(pod.facet.field("status.phase"), Some("Succeeded" | "Failed"))
}

/// Whether the pod has not ended, and is not being deleted.
pub(crate) fn is_active(pod: &Object) -> bool {
    !has_ended(pod) && pod.facet.deleting.is_none()
}

/// Whether the pod is active and ready.
pub(crate) fn is_serving(pod: &Object) -> bool {
    is_active(pod) && is_true(&pod.value(), "Ready")
}

/// Whether the event removes or marks an object whose deletion had not begun.
pub(crate) fn begins_deletion(event: &WatchEvent) -> bool {
    event.before.as_ref().is_some_and(|before| before.facet.deleting.is_none())
        && (event.event_type == EventType::Deleted || event.object.facet.deleting.is_some())
}

/// Returns the deleted objects of `resource` in order, each with a time by which it was gone.
pub(crate) fn deletions<'a>(
    evidence: &'a Evidence,
    resource: &'a str,
) -> impl Iterator<Item = (&'a Object, Nanos)> {
    let timeline = std::cell::LazyCell::new(|| Timeline::of(&evidence.members));
    let changes = evidence.commands.iter().flat_map(|command| &command.changes);
    changes
        .filter(move |event| {
            event.event_type == EventType::Deleted && &*event.object.key.resource == resource
        })
        .map(move |event| {
            let observed = timeline.resolve(Onset::Revision(event.revision)).nanos;
            (&*event.object, observed.unwrap_or(Nanos::MAX))
        })
}

/// Returns the object's controller, if it exists and belongs to `resource`.
pub(crate) fn owner_of<'a>(view: &'a View, resource: &str, object: &Object) -> Option<&'a Object> {
    let reference = object.facet.controller()?;
    let owner = view.get(resource, &object.key.namespace, &reference.name)?;
    (owner.uid.0 == reference.uid).then_some(&**owner)
}

/// Returns the owner's dependents that belong to `resource`.
pub(crate) fn dependents<'a>(view: &'a View, resource: &str, owner: &Object) -> Vec<&'a Object> {
    let all = view.list_by_owner(owner.uid).map(|object| &**object);
    all.filter(|object| &*object.key.resource == resource).collect()
}

/// Returns the condition with which a Job has finished, and the field of a CronJob that limits the
/// number of such Jobs.
pub(crate) fn job_result(job: &Object) -> Option<(&'static str, &'static str)> {
    let job = job.value();
    let results =
        [("Complete", "successfulJobsHistoryLimit"), ("Failed", "failedJobsHistoryLimit")];
    results.into_iter().find(|(condition, _)| is_true(&job, condition))
}
