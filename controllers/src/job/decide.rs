//! Reconciles one Job: counts its finished pods, then lets it fail, succeed or continue (upstream:
//! `syncJob`).
use super::failure_policy::{FailureAction, action_for};
use super::reconcile::JobSync;
use super::spec::{managed_elsewhere, with_generated_selector};
use super::{failure_policy, finish, running, success_policy};
use crate::framework::objects::{ObjectError, refused_pod_deletion};
use crate::framework::selectors;
use crate::framework::writes::replace;
use api::typed::batch_v1::Job;

use model::decision::Decision;
use model::object::Object;
use std::sync::Arc;
use store::context::Context;

/// Whether the Job would adopt this orphaned pod.
pub(super) fn would_adopt(job: &Object, pod: &Object) -> bool {
    if !selectors::selects(job, pod) {
        return false;
    }
    let value = job.value();
    !managed_elsewhere(Job::new(&value)) && !finish::finished(Job::new(&value))
}

/// Makes one decision about a Job. The pods are counted first, because the result and the number of
/// new pods both depend on the counts.
pub(super) fn decide(context: Context<'_>, object: &Arc<Object>) -> Result<Decision, ObjectError> {
    let mut sync = JobSync::new(context, object);
    let deleting = object.facet.deleting.is_some();

    // A Job of an old log may lack its selector, without which it cannot find its pods.
    if let Some(completed) = with_generated_selector(object)
        && !deleting
    {
        return Ok(Decision::one(
            replace(object, &completed)?.into_iter().collect(),
            "generate the selector and pod labels",
        ));
    }

    // A Job of another controller only gets its TTL applied.
    if managed_elsewhere(sync.job()) {
        return finish::expire(&sync);
    }

    let Some(selector) = selectors::read(sync.job().spec().selector()) else {
        return Ok(Decision::idle());
    };
    let pods = sync.claim_pods(&selector)?;
    if finish::finished(sync.job()) {
        return finish::clean_up(sync, &pods);
    }

    // A `FailJob` rule is recorded before the count, which may end this decision. A counted pod has
    // no finalizer, so a later decision might no longer find it.
    if let Some(message) = failure_policy::job_failure(sync.job(), &pods, sync.spec.only_failed)
        && !deleting
    {
        finish::set_failure_target(&mut sync, failure_policy::REASON, &message);
    }
    // `count` returns false if the finished pods do not all fit into one command. The next decision
    // then continues.
    if !sync.count(pods) {
        return sync.finish("count a batch of finished pods");
    }

    // A deleted Job gets no replacements, so no failed pod may go on waiting for one.
    if deleting {
        sync.count_waiting();
        return sync.finish("count the pods of a Job that is being deleted");
    }

    // The remaining steps would repeat that deletion, and the counts would be left out with it.
    if refused_pod_deletion(context).is_some() {
        return sync.finish("admission has refused to delete a pod");
    }

    // A result that is already decided stays, whatever the remaining pods do.
    if let Some((reason, message)) = finish::failing(sync.job()) {
        finish::fail(&mut sync, &reason, &message)?;
        return sync.finish(reason);
    }
    if let Some((reason, message)) = finish::succeeding(sync.job()) {
        finish::succeed(&mut sync, &reason, &message)?;
        return sync.finish(reason);
    }

    // Otherwise look for a result. The start time is set first, because the deadline counts from
    // it. If the Job qualifies for both results, the failure wins.
    let resumes = running::start(&mut sync);
    if let Some((reason, message)) = failure(&mut sync) {
        finish::fail(&mut sync, reason, message)?;
        return sync.finish(reason);
    }
    if let Some((reason, message)) = success(&sync) {
        finish::succeed(&mut sync, reason, &message)?;
        return sync.finish(reason);
    }

    let note = running::manage_pods(&mut sync)?;
    if resumes {
        sync.record_event(false, "Resumed", "Job resumed");
    }
    sync.finish(note)
}

/// Returns the reason and message if the Job must fail. Sets a timer for a deadline in the future.
fn failure(sync: &mut JobSync<'_>) -> Option<(&'static str, &'static str)> {
    let limit = sync.spec.backoff_limit;
    let waiting = sync
        .waiting
        .values()
        .filter(|job_pod| action_for(sync.job(), &job_pod.pod.object) != FailureAction::Ignore)
        .count();
    let failed = i64::try_from(sync.failed + waiting).unwrap_or(i64::MAX);
    // With `restartPolicy: OnFailure`, container restarts count towards the limit.
    let restarts: i64 = if sync.spec.on_failure {
        sync.active.iter().map(super::pods::JobPod::restarts).sum()
    } else {
        0
    };
    if failed > limit || (restarts > 0 && restarts >= limit) {
        return Some(("BackoffLimitExceeded", "Job has reached the specified backoff limit"));
    }

    if let Some(due) = running::deadline(sync) {
        if due <= sync.now {
            return Some(("DeadlineExceeded", "Job was active longer than specified deadline"));
        }
        sync.wake(due);
    }
    failed_indexes(sync)
}

/// Returns a reason and message if too many indexes failed, or if all are finished and some failed.
fn failed_indexes(sync: &JobSync<'_>) -> Option<(&'static str, &'static str)> {
    let failed = sync.failed_indexes.len();
    if failed == 0 || sync.spec.per_index.is_none() {
        return None;
    }
    if sync.spec.max_failed_indexes.is_some_and(|most| failed > most) {
        let message = "Job has exceeded the specified maximal number of failed indexes";
        return Some(("MaxFailedIndexesExceeded", message));
    }
    let settled = failed + sync.done.len();
    sync.spec
        .completions
        .is_some_and(|all| settled >= all)
        .then_some(("FailedIndexes", "Job has failed indexes"))
}

/// Returns the reason and message if the Job has succeeded.
fn success(sync: &JobSync<'_>) -> Option<(&'static str, String)> {
    if sync.spec.indexed
        && let Some(end) = sync.spec.completions
        && let Some(message) = success_policy::met(sync.job(), &sync.done, end)
    {
        return Some((success_policy::REASON, message));
    }

    let enough = match sync.spec.completions {
        Some(completions) => sync.succeeded >= completions,
        None => sync.succeeded > 0 && sync.active.is_empty(),
    };
    enough.then(|| ("CompletionsReached", "Reached expected number of succeeded pods".to_owned()))
}
