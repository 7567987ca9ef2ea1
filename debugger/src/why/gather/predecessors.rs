//! Compares the facts about a pod's output with those of the pods that it has replaced.
use crate::limits::{
    WHY_COMPARED_RUN, WHY_DELETED_PODS_MAX, WHY_RECENT_CHANGE, WHY_SLOW_START, WHY_VERSIONS_MAX,
};
use crate::why::gather::facts;
use crate::why::gather::facts::Fact;
use crate::why::gather::log_reader::LogReader;
use crate::why::gather::runs::belongs_to;
use api::facts::FactKind;
use api::typed::core_v1::Pod;
use model::object::Object;
use model::revision::{Millis, Revision};
use reconciler::cluster_model::pods::node_of;
use std::sync::Arc;
use store::history::query::{ChangeQuery, RecordedChange, Scope};

/// A fact as it was while it held.
pub(crate) struct HeldFact {
    pub(crate) fact: Fact,
    /// A revision at which it held.
    pub(crate) revision: Revision,
    pub(crate) until: Millis,
}

/// A pod in its last version, and when that was deleted or else now.
struct EarlierPod {
    pod: Arc<Object>,
    end: Millis,
}

/// Gives a fact that holds for `pod` the kind and the beginning that its predecessors show.
pub(crate) fn put_in_context(log: LogReader<'_>, pod: &Arc<Object>, fact: &mut Fact) {
    let is_from_start = fact.kind == FactKind::OutputFailsFromStart;
    // A symptom that began in the middle of the run is the pod's own.
    if !fact.kind.is_symptom() || fact.since.since(pod.created) > WHY_SLOW_START {
        return;
    }
    let earlier = of(log, pod);
    // A node has compared the pod with a predecessor of its own already.
    if is_from_start
        && predecessor(pod, &earlier)
            .is_some_and(|one| node_of(&one.pod) != node_of(pod) && was_quiet(log, one))
    {
        fact.kind = FactKind::OutputFails;
    }

    let kind = if is_from_start { FactKind::OutputFails } else { fact.kind };
    for one in &earlier {
        // A harmless release in the middle of a failure must not look like its beginning.
        if let Some(held) = held(log, one, kind)
            && fact.since.since(held.until) < WHY_COMPARED_RUN
        {
            fact.kind = kind;
            fact.since = fact.since.min(held.fact.since);
        }
    }
}

/// Whether the pod has replaced one whose output did not mostly report failures.
pub(crate) fn was_quiet_before(log: LogReader<'_>, pod: &Arc<Object>) -> bool {
    predecessor(pod, &of(log, pod)).is_some_and(|one| was_quiet(log, one))
}

/// Whether it has replaced one whose output did.
pub(super) fn was_failing_before(log: LogReader<'_>, pod: &Arc<Object>) -> bool {
    predecessor(pod, &of(log, pod)).is_some_and(|one| !was_quiet(log, one))
}

/// The last rise of failures in the output of the pod or of its predecessors, if it is recent.
pub(crate) fn last_failure(log: LogReader<'_>, pod: &Arc<Object>) -> Option<HeldFact> {
    let own = EarlierPod { pod: pod.clone(), end: log.past.now };
    let mut pods = [own].into_iter().chain(of(log, pod));
    let last = pods.find_map(|one| held(log, &one, FactKind::OutputFails))?;
    (log.age(last.until) < WHY_RECENT_CHANGE).then_some(last)
}

/// The older pods of the workload, newest first.
fn of(log: LogReader<'_>, pod: &Arc<Object>) -> Vec<EarlierPod> {
    let workload = log.workload_of(pod);
    let scope = Scope::resource(Pod::RESOURCE, Some(&pod.key.namespace));
    let query =
        ChangeQuery { only_deletions: true, ..ChangeQuery::newest(scope, WHY_DELETED_PODS_MAX) };
    let is_own = |change: &RecordedChange| belongs_to(&change.event.object, &workload);
    let deleted = log.search(query, &is_own).0.into_iter();
    let deleted = deleted.map(|change| (change.event.object.clone(), change.event.time));
    let living = log.pods_of(&workload).into_iter().map(|pod| (pod, log.past.now));

    let older = living.chain(deleted).filter(|(other, _)| other.created < pod.created);
    let mut older = Vec::from_iter(older.map(|(pod, end)| EarlierPod { pod, end }));
    older.sort_by_key(|one| std::cmp::Reverse(one.pod.created));
    older.truncate(WHY_DELETED_PODS_MAX);
    older
}

/// The newest pod that has run long enough before this one for its node to judge it.
fn predecessor<'e>(pod: &Object, earlier: &'e [EarlierPod]) -> Option<&'e EarlierPod> {
    earlier.iter().find(|one| one.end.min(pod.created).since(one.pod.created) >= WHY_COMPARED_RUN)
}

fn was_quiet(log: LogReader<'_>, one: &EarlierPod) -> bool {
    let facts = facts::of(log, &one.pod);
    facts.iter().all(|fact| fact.kind != FactKind::OutputFailsFromStart)
}

/// The pod's last fact of this kind.
fn held(log: LogReader<'_>, one: &EarlierPod, kind: FactKind) -> Option<HeldFact> {
    let of_kind = |pod: &Object| facts::of(log, pod).into_iter().find(|fact| fact.kind == kind);
    let last = of_kind(&one.pod)?;
    let until = if last.holds { one.end } else { last.since };
    let versions = log.versions(&one.pod.key, one.pod.revision, WHY_VERSIONS_MAX);
    let mut running = versions.filter(|change| change.event.object.facet.deleting.is_none());
    running.find_map(|change| {
        let fact = of_kind(&change.event.object).filter(|fact| fact.holds)?;
        Some(HeldFact { fact, revision: change.event.revision, until })
    })
}
