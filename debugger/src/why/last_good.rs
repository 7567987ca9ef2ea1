//! Finds the last time at which a pod of a workload started and stayed ready. A pod reads its
//! configuration when it starts, so only later changes are suspects.
use crate::limits::{WHY_DELETED_PODS_MAX, WHY_SIBLINGS_MAX, WHY_STABLE_RUN, WHY_VERSIONS_MAX};
use crate::why::inquiry::Inquiry;
use api::typed::core_v1::Pod;
use model::object::Object;
use model::revision::Millis;
use model::watch_event::{EventType, WatchEvent};
use std::cmp::Reverse;
use std::sync::Arc;
use store::history::query::{ChangeQuery, Scope};

/// Returns the change in which that pod became ready. `failing` is the pod that has the problem.
pub(super) fn find(
    inquiry: Inquiry<'_>,
    workload: &Arc<Object>,
    failing: Option<&Arc<Object>>,
) -> Option<Arc<WatchEvent>> {
    // A pod that is no older than the failing one may be about to fail too.
    let is_tried = |pod: &Object| {
        failing.is_none_or(|failing| pod.created < failing.created)
            || inquiry.past.now.since(pod.created) >= WHY_STABLE_RUN
    };
    let mut ready = inquiry.pods_of(workload);
    // A terminating pod stops being ready before it is deleted.
    ready.retain(|pod| is_tried(pod) && (pod.facet.deleting.is_some() || inquiry.is_ready(pod)));
    ready.sort_by_key(|pod| Reverse((pod.created, pod.revision)));
    ready.truncate(WHY_SIBLINGS_MAX);
    let living = ready.iter().chain(failing).find_map(|pod| last_good_run(inquiry, pod));

    living.or_else(|| {
        let scope = Scope::resource(Pod::RESOURCE, Some(&workload.key.namespace));
        let query = ChangeQuery::newest(scope, WHY_DELETED_PODS_MAX);
        let deleted = inquiry.changes(ChangeQuery { only_deletions: true, ..query });
        let own = deleted.filter(|pod| inquiry.top_owner(&pod.event.object).uid == workload.uid);
        own.take(WHY_SIBLINGS_MAX).find_map(|pod| last_good_run(inquiry, &pod.event.object))
    })
}

/// A run is the time between two restarts. It is good if it was ready for long, or if it is the
/// first one and did not end by a failure.
fn last_good_run(inquiry: Inquiry<'_>, pod: &Object) -> Option<Arc<WatchEvent>> {
    let versions = inquiry.versions(&pod.key, pod.revision, WHY_VERSIONS_MAX);
    let versions: Vec<_> = versions.filter(|change| change.event.object.uid == pod.uid).collect();
    let mut good = None;
    let mut run: Option<(i64, &Arc<WatchEvent>)> = None;

    for (position, change) in versions.iter().enumerate().rev() {
        let event = &change.event;
        let value = inquiry.decode(&event.object);
        let status = Pod::new(&value).status();
        let containers = status.container_statuses().iter();
        let restarts = containers.filter_map(|one| one.restart_count()).max().unwrap_or(0);
        let has_completed = event.object.facet.field("status.phase") == Some("Succeeded");
        if !has_completed && !inquiry.is_ready(&event.object) {
            continue;
        }

        let (_, start) =
            *run.insert(run.filter(|run| run.0 == restarts).unwrap_or((restarts, event)));
        let next = position.checked_sub(1).map(|next| &versions[next].event);
        let end: Millis = next.map_or(inquiry.past.now, |next| next.time);
        let has_not_failed = next.is_none_or(|next| {
            next.event_type == EventType::Deleted || next.object.facet.deleting.is_some()
        });
        if (restarts == 0 && has_not_failed) || end.since(start.time) >= WHY_STABLE_RUN {
            good = Some(start.clone());
        }
    }
    good
}
