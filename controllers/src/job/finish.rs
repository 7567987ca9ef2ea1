//! Finishes a Job, and deletes it after `ttlSecondsAfterFinished`.
//!
//! First the Job gets the condition `SuccessCriteriaMet` or `FailureTarget`, and its active pods
//! are deleted. When no pod runs any more, it gets `Complete` or `Failed`. No pod is counted after
//! that.
use super::pods::{JobPod, TRACKING};
use super::reconcile::JobSync;
use crate::framework::objects::ObjectError;
use crate::framework::writes::{begin_deletion, drop_finalizer};
use api::kinds::conditions::{StatusCondition, find, put};
use api::typed::batch_v1::{Job, JobCondition};
use model::decision::Decision;
use model::revision::Millis;

const MET: &str = "SuccessCriteriaMet";
const TARGET: &str = "FailureTarget";
const FOREGROUND: &str = "foregroundDeletion";

/// Returns the condition `Complete` or `Failed`, if one is true.
fn ended(job: Job<'_>) -> Option<JobCondition<'_>> {
    true_condition(job, "Complete").or_else(|| true_condition(job, "Failed"))
}

fn true_condition<'a>(job: Job<'a>, kind: &str) -> Option<JobCondition<'a>> {
    find(job.json(), kind).map(JobCondition::new).filter(|condition| condition.status().is_true())
}

pub(super) fn finished(job: Job<'_>) -> bool {
    ended(job).is_some()
}

/// Returns the reason and message of `FailureTarget`, if it is true.
pub(super) fn failing(job: Job<'_>) -> Option<(String, String)> {
    decided(job, TARGET)
}

/// Returns the reason and message of `SuccessCriteriaMet`, if it is true.
pub(super) fn succeeding(job: Job<'_>) -> Option<(String, String)> {
    decided(job, MET)
}

fn decided(job: Job<'_>, kind: &str) -> Option<(String, String)> {
    let condition = true_condition(job, kind)?;
    Some((condition.reason().to_owned(), condition.message().to_owned()))
}

/// Sets `FailureTarget`, unless the Job's result is already decided.
pub(super) fn set_failure_target(sync: &mut JobSync<'_>, reason: &str, message: &str) {
    if succeeding(sync.job()).is_none() && failing(sync.job()).is_none() {
        set_condition(sync, TARGET, reason, message);
    }
}

/// Deletes the active pods and counts them as failed. Sets `Failed` when all have terminated.
pub(super) fn fail(sync: &mut JobSync<'_>, reason: &str, message: &str) -> Result<(), ObjectError> {
    set_condition(sync, TARGET, reason, message);
    if delete_active_pods(sync, true)? {
        model::mark!("job-failed");
        set_condition(sync, "Failed", reason, message);
        sync.record_event(true, reason, message);
    }
    Ok(())
}

/// Deletes the active pods without counting them. Sets `Complete` when all have terminated.
pub(super) fn succeed(
    sync: &mut JobSync<'_>,
    reason: &str,
    message: &str,
) -> Result<(), ObjectError> {
    set_condition(sync, MET, reason, message);
    if delete_active_pods(sync, false)? {
        set_condition(sync, "Complete", reason, message);
        // The API refuses an end before the start, which lies in the future if the time was set
        // back.
        let start = sync.job().status().start_time().millis();
        let end = start.map_or(sync.now, |start| start.max(sync.now)).rfc3339();
        Job::FIELD.status().completion_time().set(&mut sync.next, end);
        sync.record_event(false, "Completed", "Job completed");
    }
    Ok(())
}

fn set_condition(sync: &mut JobSync<'_>, kind: &str, reason: &str, message: &str) {
    put(&mut sync.next, StatusCondition { kind, status: "True", reason, message }, sync.now, false);
}

/// Deletes the active pods. Returns true if no pod can still be running.
fn delete_active_pods(sync: &mut JobSync<'_>, failed: bool) -> Result<bool, ObjectError> {
    sync.count_waiting();
    let mut names = Vec::new();
    while !sync.is_full() {
        let Some(job_pod) = sync.active.pop() else { break };
        sync.delete_pod(&job_pod, failed)?;
        names.push(job_pod.pod.object.key.name.to_string());
    }
    sync.record_pod_events("SuccessfulDelete", "Deleted pod", &names);
    Ok(sync.active.is_empty() && sync.terminating.is_empty() && sync.waiting.is_empty())
}

/// Removes the tracking finalizers from the pods of a finished Job, then applies its TTL.
pub(super) fn clean_up(mut sync: JobSync<'_>, pods: &[JobPod]) -> Result<Decision, ObjectError> {
    for job_pod in pods.iter().filter(|job_pod| job_pod.tracked) {
        sync.put(drop_finalizer(&job_pod.pod.object, TRACKING));
        if sync.is_full() {
            break;
        }
    }
    if sync.has_writes() {
        return Ok(sync.finish_without_status("the Job has finished"));
    }
    expire(&sync)
}

/// Deletes a finished Job after its TTL, even if another controller manages it.
pub(super) fn expire(sync: &JobSync<'_>) -> Result<Decision, ObjectError> {
    let object = sync.object;
    let kept = sync.spec.ttl_seconds;
    if object.facet.deleting.is_some() {
        return Ok(Decision::idle());
    }
    let since = ended(sync.job()).and_then(|ended| ended.last_transition_time().millis());
    let (Some(since), Some(kept)) = (since, kept) else { return Ok(Decision::idle()) };
    let due = Millis(sync.view.timer_start(since).0.saturating_add(kept.saturating_mul(1_000)));
    if due > sync.now {
        return Ok(Decision { wake_at: Some(due), ..Decision::idle() });
    }
    // Foreground deletion, as in Kubernetes: a later Job with the same name finds none of the old
    // pods.
    Ok(Decision::one(
        begin_deletion(object, FOREGROUND, sync.now)?.into_iter().collect(),
        "ttlSecondsAfterFinished has passed",
    ))
}
