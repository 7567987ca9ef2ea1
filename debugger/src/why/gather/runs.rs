//! Reads the runs of a container from the versions of its pods. A run lasts from one start of the
//! container to its end.
use crate::limits::{WHY_DELETED_PODS_MAX, WHY_LONGER_RUN, WHY_SIBLINGS_MAX, WHY_VERSIONS_MAX};
use crate::moment;
use crate::why::gather::log_reader::LogReader;
use api::typed::PodPhase;
use api::typed::core_v1::{ContainerStateTerminated, Pod};
use model::object::Object;
use model::revision::{Millis, Revision};
use model::watch_event::{EventType, WatchEvent};
use reconciler::cluster_model::pods::phase;
use std::sync::Arc;
use std::time::Duration;
use store::history::query::{ChangeQuery, RecordedChange, Scope};

#[derive(Clone)]
pub(crate) struct Run {
    /// The first version that shows the run, and its time.
    pub(crate) pod: Arc<Object>,
    pub(crate) time: Millis,
    /// The start by the node's clock, in whole seconds.
    started: Option<Millis>,
    /// The pod's version before that one, and the version that shows its first run.
    previous: Revision,
    pod_started: Revision,
    /// The first and the last moment at which it was ready.
    pub(crate) ready: Option<(Millis, Millis)>,
    /// The change in which it failed, or stopped being ready.
    pub(crate) failure: Option<(Revision, Millis)>,
    pub(crate) exit_code: Option<i64>,
    completed: Option<Millis>,
    pub(crate) image: String,
}

/// A pod, and the revisions at which a container has read its inputs.
#[derive(Clone)]
pub(crate) struct Reading {
    pub(crate) pod: Arc<Object>,
    /// For the variables of its other containers.
    pub(crate) pod_start: Revision,
    pub(crate) start: Revision,
    /// For the files that the node keeps up to date.
    pub(crate) files: Revision,
}

impl Reading {
    pub(crate) fn at(pod: &Arc<Object>, revision: Revision) -> Self {
        Self { pod: pod.clone(), pod_start: revision, start: revision, files: revision }
    }
}

impl Run {
    /// What the run has certainly read.
    pub(crate) fn earliest(&self, log: LogReader<'_>) -> Reading {
        let by_clock = self.started.and_then(|time| log.available(moment::at_time(log.past, time)));
        let start = by_clock.unwrap_or_default().clamp(self.previous, self.pod.revision);
        Reading { pod_start: self.pod_started, ..Reading::at(&self.pod, start) }
    }

    /// What it may have read at its start.
    pub(crate) fn latest(&self) -> Reading {
        Reading { pod_start: self.pod_started, ..Reading::at(&self.pod, self.pod.revision) }
    }

    /// What it has read up to its failure.
    pub(crate) fn until_failure(&self) -> Reading {
        let start = self.latest();
        Reading { files: self.failure.map_or(start.files, |(revision, _)| revision), ..start }
    }

    pub(crate) fn has_completed(&self) -> bool {
        self.completed.is_some()
    }

    pub(crate) fn ready_for(&self) -> Duration {
        self.ready.map_or(Duration::ZERO, |(from, to)| to.since(from))
    }

    /// The time from its start until it was ready or complete.
    pub(crate) fn start_time(&self) -> Option<Duration> {
        Some(self.ready.map(|(from, _)| from).or(self.completed)?.since(self.time))
    }

    /// Whether it has done better than the failed run of `pod`, which was ready for `failed_after`.
    /// Without a probe, a container is ready until it fails.
    pub(crate) fn is_better(&self, pod: &Object, failed_after: Duration) -> bool {
        let was_replaced = self.failure.is_none()
            && self.pod.created < pod.created
            && (self.pod.facet.owners != pod.facet.owners || self.pod.key == pod.key);
        let least = if was_replaced { failed_after } else { 2 * failed_after + WHY_LONGER_RUN };
        self.completed.is_some() || (self.ready.is_some() && self.ready_for() >= least)
    }

    fn fail(&mut self, event: &WatchEvent) {
        self.failure.get_or_insert((event.revision, event.time));
    }

    fn end(&mut self, ended: ContainerStateTerminated<'_>, may_complete: bool, event: &WatchEvent) {
        self.exit_code = ended.exit_code();
        if may_complete && self.exit_code == Some(0) {
            self.completed.get_or_insert(event.time);
        } else {
            self.fail(event);
        }
    }
}

/// Returns the runs in one pod, oldest first. If the pod lacks the container, its first one counts.
pub(crate) fn of_pod(log: LogReader<'_>, pod: &Object, container: Option<&str>) -> Vec<Run> {
    let events = versions(log, pod);
    let mut runs = Vec::new();
    for (index, event) in events.iter().enumerate() {
        if event.object.facet.deleting.is_some() || event.event_type == EventType::Deleted {
            break;
        }
        let until = events.get(index + 1).map_or(log.past.now, |next| next.time);
        add_version(&mut runs, Pod::new(&log.decode(&event.object)), container, event, until);
    }
    runs
}

/// Returns the runs in `pod` and in other pods of its workload, oldest first. Deleted pods are read
/// until one has a run that `is_enough`.
pub(crate) fn of_workload(
    log: LogReader<'_>,
    pod: &Arc<Object>,
    container: Option<&str>,
    is_enough: &dyn Fn(&Run) -> bool,
) -> Vec<Run> {
    let workload = log.workload_of(pod);
    let mut living = log.pods_of(&workload);
    living.retain(|other| other.uid != pod.uid);
    living.sort_by_key(|other| other.created);
    let (good, others): (Vec<_>, Vec<_>) = living.iter().partition(|other| {
        phase(other) == PodPhase::Succeeded || other.facet.deleting.is_some() || log.is_ready(other)
    });
    let good = good.into_iter().rev().take(WHY_SIBLINGS_MAX);
    let chosen = good.chain(others.into_iter().take(WHY_SIBLINGS_MAX)).chain([pod]);
    let mut runs: Vec<_> = chosen.flat_map(|one| of_pod(log, one, container)).collect();

    let scope = Scope::resource(Pod::RESOURCE, Some(&pod.key.namespace));
    let query =
        ChangeQuery { only_deletions: true, ..ChangeQuery::newest(scope, WHY_DELETED_PODS_MAX) };
    let is_own = |change: &RecordedChange| belongs_to(&change.event.object, &workload);
    for deletion in log.search(query, &is_own).0 {
        let own = of_pod(log, &deletion.event.object, container);
        let is_last = own.iter().any(is_enough);
        runs.extend(own);
        if is_last {
            break;
        }
    }
    runs.sort_by_key(|run| run.pod.revision);
    runs
}

/// Compares names, because the pod's owner may be deleted, or created anew.
pub(crate) fn belongs_to(pod: &Object, workload: &Object) -> bool {
    let Some(owner) = pod.facet.controller() else { return pod.key == workload.key };
    let parent = owner.name.rsplit_once('-').map(|(parent, _)| parent);
    match &*workload.key.resource {
        api::typed::apps_v1::Deployment::RESOURCE | api::typed::batch_v1::CronJob::RESOURCE => {
            parent == Some(&workload.key.name)
        }
        _ => *owner.name == *workload.key.name,
    }
}

/// Oldest first. Of a pod with too many versions, the middle ones are left out.
fn versions(log: LogReader<'_>, pod: &Object) -> Vec<Arc<WatchEvent>> {
    let read = |through| -> Vec<_> {
        let events = log.versions(&pod.key, through, WHY_VERSIONS_MAX).map(|it| it.event);
        events.take_while(|event| event.object.uid == pod.uid).collect()
    };
    let mut events = read(pod.revision);
    if events.len() == WHY_VERSIONS_MAX {
        let mut oldest = Vec::new();
        let mut low = 0;
        let mut high = events[WHY_VERSIONS_MAX - 1].revision.0;
        while high - low > 1 && oldest.len() < WHY_VERSIONS_MAX / 4 {
            let middle = low.midpoint(high);
            let found = read(Revision(middle));
            if found.len() == WHY_VERSIONS_MAX {
                high = middle;
            } else {
                low = middle;
                oldest = found;
            }
        }
        events.extend(oldest);
    }
    // The history may begin after the run did.
    let first = events.last().map_or_else(|| log.get(&pod.key), |first| first.before.clone());
    events.extend(first.map(|object| {
        let Object { revision, created: time, .. } = *object;
        Arc::new(WatchEvent { event_type: EventType::Added, revision, time, object, before: None })
    }));
    events.reverse();
    events
}

/// The version lasts until `until`.
fn add_version(
    runs: &mut Vec<Run>,
    pod: Pod<'_>,
    container: Option<&str>,
    event: &WatchEvent,
    until: Millis,
) {
    let main = pod.status().container_statuses();
    let init =
        pod.status().init_container_statuses().iter().find(|it| Some(it.name()) == container);
    let own = init.or(main.iter().find(|it| Some(it.name()) == container)).or(main.iter().next());
    if let Some(status) = own {
        let may_complete =
            init.is_some() || pod.spec().restart_policy() != api::typed::RestartPolicy::Always;
        let states = [status.last_state(), status.state()];
        for ended in states.iter().filter_map(|state| state.terminated().present()) {
            let run = find_or_add(runs, ended.started_at().millis(), event);
            run.end(ended, may_complete, event);
        }
        if let Some(running) = status.state().running().present() {
            let run = find_or_add(runs, running.started_at().millis(), event);
            if status.ready() == Some(true) {
                run.ready = Some((run.ready.map_or(event.time, |(from, _)| from), until));
                run.failure = None;
            } else {
                run.fail(event);
            }
        }
        if let Some(run) = runs.last_mut().filter(|run| run.image.is_empty()) {
            run.image = status.image_id().into();
        }
    }
    if let Some(run) = runs.last_mut()
        && pod.status().phase() == PodPhase::Failed
    {
        run.fail(event);
    }
}

fn find_or_add<'r>(
    runs: &'r mut Vec<Run>,
    started: Option<Millis>,
    event: &WatchEvent,
) -> &'r mut Run {
    let index = runs.iter().rposition(|run| run.started == started).unwrap_or(runs.len());
    if index == runs.len() {
        if let Some(last) = runs.last_mut() {
            last.fail(event);
        }
        runs.push(Run {
            pod: event.object.clone(),
            time: event.time,
            started,
            previous: event.before.as_ref().map_or(event.revision, |before| before.revision),
            pod_started: runs.first().map_or(event.revision, |first| first.pod_started),
            ready: None,
            failure: None,
            exit_code: None,
            completed: None,
            image: String::new(),
        });
    }
    &mut runs[index]
}
