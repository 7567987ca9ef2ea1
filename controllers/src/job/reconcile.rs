//! The working state of one decision about a Job: pod counts, writes and Events.
use super::backoff;
use super::backoff_limit_per_index;
use super::failure_policy::{FailureAction, action_for};
use super::indexes::Indexes;
use super::pods::{JobPod, TRACKING, tracked};
use super::spec::JobSpec;
use crate::framework::events;
use crate::framework::fields::{saturated, set_nonzero};
use crate::framework::objects::ObjectError;
use crate::framework::owner_references::{controlled, without_owners};
use crate::framework::writes::{
    Writes, begin_deletion, begin_deletion_without, drop_finalizer, replace, replace_with_memory,
    without_finalizer,
};
use crate::limits::QUOTA_RETRY_MILLIS;
use api::event_recorder::KubernetesEvent;
use api::selector::LabelSelector;
use api::typed::batch_v1::Job;
use api::typed::core_v1::Pod;
use model::command::{Change, Write};
use model::decision::Decision;
use model::injected_bugs::{Bug, injected};
use model::object::Object;
use model::revision::Millis;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::sync::Arc;
use store::context::Context;
use store::view::View;

const COMPONENT: &str = "job-controller";

/// One decision about one Job. The counts start from the Job's status, and `finish` writes them
/// back in the same command as the changes of the pods.
pub(super) struct JobSync<'a> {
    pub(super) context: Context<'a>,
    pub(super) view: &'a View,
    pub(super) object: &'a Arc<Object>,
    /// The Job with this decision's changes.
    pub(super) next: Value,
    pub(super) spec: JobSpec,
    pub(super) now: Millis,
    /// Pods that are neither finished nor terminating.
    pub(super) active: Vec<JobPod>,
    /// The index of each terminating pod.
    pub(super) terminating: Vec<Option<usize>>,
    /// The indexes that have succeeded.
    pub(super) done: Indexes,
    /// The indexes that have failed and get no retry.
    pub(super) failed_indexes: Indexes,
    /// Failed pods by index, which stay uncounted until they are replaced.
    pub(super) waiting: BTreeMap<usize, JobPod>,
    pub(super) succeeded: usize,
    pub(super) failed: usize,
    /// The number of failures that the pod failure policy ignored.
    ignored: usize,
    /// The number of pods that this decision creates.
    pub(super) created: usize,
    pub(super) wake_at: Option<Millis>,
    writes: Writes,
}

impl<'a> JobSync<'a> {
    pub(super) fn new(context: Context<'a>, object: &'a Arc<Object>) -> Self {
        let Context { view, now, .. } = context;
        let next = api::controller_memory::load(view, object);
        let spec = JobSpec::read(Job::new(&next));
        let status = Job::new(&next).status();
        let count = |count: Option<i64>| usize::try_from(count.unwrap_or(0)).unwrap_or(0);
        let end = spec.completions.unwrap_or(0);
        let done = Indexes::read(status.completed_indexes(), end);
        let failed_indexes = Indexes::read(status.failed_indexes(), end);
        let succeeded = if spec.indexed { done.len() } else { count(status.succeeded()) };
        let failed = count(status.failed());
        Self {
            context,
            view,
            object,
            spec,
            now,
            done,
            failed_indexes,
            waiting: BTreeMap::new(),
            succeeded,
            failed,
            ignored: 0,
            next,
            active: Vec::new(),
            terminating: Vec::new(),
            created: 0,
            wake_at: None,
            writes: Writes::default(),
        }
    }

    /// The Job with the changes so far.
    pub(super) fn job(&self) -> Job<'_> {
        Job::new(&self.next)
    }

    pub(super) fn put(&mut self, write: Option<Write>) {
        self.writes.put(write);
    }

    /// Whether the command has reached its size limit. The next decision does the rest.
    pub(super) fn is_full(&self) -> bool {
        self.writes.is_full()
    }

    pub(super) fn has_writes(&self) -> bool {
        !self.writes.list.is_empty()
    }

    /// Returns the writes so far, without a status update.
    pub(super) fn finish_without_status(self, note: &str) -> Decision {
        Decision::one(self.writes.list, note)
    }

    pub(super) fn wake(&mut self, at: Millis) {
        self.wake_at = Some(self.wake_at.map_or(at, |before| before.min(at)));
    }

    /// Returns the Job's pods. Pods that no longer match are released without being counted.
    pub(super) fn claim_pods(
        &mut self,
        selector: &LabelSelector,
    ) -> Result<Vec<JobPod>, ObjectError> {
        let mut pods = Vec::new();
        for pod in controlled(self.view, Pod::RESOURCE, self.object) {
            if selector.matches(&pod.facet) {
                pods.push(JobPod::read(pod));
            } else if self.is_full() {
                continue;
            } else if pod.facet.deleting.is_none() {
                let uid = self.object.uid.to_string();
                let value = without_finalizer(without_owners(pod, |owner| owner == uid), TRACKING);
                self.put(replace(pod, &value)?);
            } else if tracked(pod) {
                self.put(drop_finalizer(pod, TRACKING));
            }
        }
        Ok(pods)
    }

    /// Counts the finished pods, except those that wait for a replacement. Returns false if they do
    /// not all fit into one command.
    ///
    /// It also fills `waiting`, `terminating` and `active`, with which the later steps work.
    pub(super) fn count(&mut self, pods: Vec<JobPod>) -> bool {
        let succeeded_before = self.succeeded;
        let failed_before = self.failed;

        // With `backoffLimitPerIndex`, a failed pod holds the failure count of its index, so it
        // keeps its finalizer until it is replaced. Find those pods first.
        let failed_indexes = std::mem::take(&mut self.failed_indexes);
        let results = backoff_limit_per_index::evaluate(
            self.job(),
            &self.spec,
            &pods,
            &self.done,
            failed_indexes,
        );
        self.failed_indexes = results.failed;

        // A pod is counted in the command that removes its finalizer, and so exactly once. The loop
        // continues when the command is full, because the status needs all active pods.
        let mut counted_all = true;
        for job_pod in pods {
            let failed = job_pod.failed(self.spec.only_failed);
            if let Some(index) = job_pod.index
                && results.kept.contains(&job_pod.pod.object.key)
            {
                self.waiting.insert(index, job_pod.clone());
            } else if job_pod.tracked && (failed || job_pod.succeeded()) {
                if self.is_full() {
                    counted_all = false;
                } else {
                    self.put(drop_finalizer(&job_pod.pod.object, TRACKING));
                    self.add(&job_pod, failed);
                }
            }
            if job_pod.terminating() {
                self.terminating.push(job_pod.index);
            } else if job_pod.pod.active() {
                self.active.push(job_pod);
            }
        }

        // The pods that were counted now move the Job's backoff, unless each index has its own.
        let succeeded = self.succeeded - succeeded_before;
        let failed = self.failed - failed_before;
        if self.spec.per_index.is_none() {
            // Ignored failures also increase the backoff.
            backoff::record(&mut self.next, succeeded, failed + self.ignored, self.now);
        }
        counted_all
    }

    /// Counts a failed pod that waited for its replacement, and removes its finalizer.
    pub(super) fn count_replaced(&mut self, job_pod: &JobPod) {
        self.put(drop_finalizer(&job_pod.pod.object, TRACKING));
        self.add(job_pod, true);
    }

    /// Counts the pods that wait for a replacement, as many as fit into the command.
    pub(super) fn count_waiting(&mut self) {
        while !self.is_full() {
            let Some((_, job_pod)) = self.waiting.pop_first() else { break };
            self.count_replaced(&job_pod);
        }
    }

    /// Counts one pod, unless it failed in a way that the Job ignores. An index counts once, and
    /// only if it is one of the Job's.
    fn add(&mut self, job_pod: &JobPod, failed: bool) {
        let known = job_pod
            .index
            .filter(|index| self.spec.completions.is_some_and(|completions| *index < completions));
        match (self.spec.indexed, known) {
            (true, None) => {}
            _ if failed && action_for(self.job(), &job_pod.pod.object) == FailureAction::Ignore => {
                self.ignored += 1
            }
            _ if failed => self.failed += 1,
            (true, Some(index)) => self.succeeded += usize::from(self.done.insert(index)),
            (false, _) => self.succeeded += 1,
        }
    }

    /// Deletes an active pod and removes its finalizer. It counts as failed if `failed`, and
    /// otherwise not at all, regardless of how its containers exit.
    pub(super) fn delete_pod(&mut self, job_pod: &JobPod, failed: bool) -> Result<(), ObjectError> {
        let write = if !failed && job_pod.tracked && injected(Bug::SurplusJobPodCounted) {
            begin_deletion(&job_pod.pod.object, "", self.now)?
        } else {
            begin_deletion_without(&job_pod.pod.object, TRACKING, self.now)?
        };
        if write.as_ref().is_some_and(|write| write.change != Change::Delete) {
            self.terminating.push(job_pod.index);
        }
        self.put(write);
        if failed && job_pod.tracked {
            model::mark!("failing-job-deleted-active-pod");
            self.add(job_pod, true);
        }
        Ok(())
    }

    /// Records a `FailedCreate` Event once, and schedules a retry.
    pub(super) fn retry_later(&mut self, error: &str) {
        model::mark!("job-pod-creation-refused");
        self.wake(Millis(self.now.0.saturating_add(QUOTA_RETRY_MILLIS)));
        let message = format!("Error creating: {error}");
        let report = KubernetesEvent {
            component: COMPONENT,
            warning: true,
            reason: "FailedCreate",
            message: &message,
        };
        self.writes.put(events::write_once(self.view, &self.next, report, self.now));
    }

    pub(super) fn record_event(&mut self, warning: bool, reason: &str, message: &str) {
        let report = KubernetesEvent { component: COMPONENT, warning, reason, message };
        self.writes.put(events::write(self.view, &self.next, report, self.now));
    }

    pub(super) fn record_pod_events(&mut self, reason: &str, action: &str, names: &[String]) {
        for message in events::pod_messages(action, names) {
            self.record_event(false, reason, &message);
        }
    }

    /// Writes the counts into the status and returns the decision.
    pub(super) fn finish(mut self, note: impl Into<String>) -> Result<Decision, ObjectError> {
        let ready = self.active.iter().filter(|job_pod| job_pod.pod.ready.is_some()).count();
        let completed = (self.spec.indexed && !self.done.is_empty()).then(|| self.done.to_string());
        let failed = self.spec.per_index.map(|_| self.failed_indexes.to_string());

        let status = Job::FIELD.status();
        let job = &mut self.next;
        set_nonzero(status.active(), job, self.active.len() + self.created);
        set_nonzero(status.succeeded(), job, saturated(self.succeeded));
        set_nonzero(status.failed(), job, saturated(self.failed));
        status.ready().set(job, ready);
        status.terminating().set(job, self.terminating.len());
        status.uncounted_terminated_pods().set(job, json!({}));
        status.completed_indexes().set_or_remove(job, completed);
        status.failed_indexes().set_or_remove(job, failed);

        self.writes.list.extend(replace_with_memory(self.view, self.object, self.next)?);
        Ok(Decision { wake_at: self.wake_at, ..Decision::one(self.writes.list, note) })
    }
}
