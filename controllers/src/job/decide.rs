//! Reconciles one Job: counts its finished pods, then lets it fail, succeed or continue (upstream:
//! `syncJob`).
use super::failure_policy::{FailureAction, action_for};
use super::reconcile::JobSync;
use super::spec::{managed_elsewhere, with_generated_selector};
use super::{failure_policy, finish, running, success_policy};
use crate::framework::objects::ObjectError;
use crate::framework::selectors;
use crate::framework::writes::replace;
use api::typed::batch_v1::Job;

use model::decision::Decision;
use model::object::Object;
use std::sync::Arc;
use store::context::Context;

/// Whether the Job would adopt this orphaned pod.
pub(super) fn would_adopt(job: &Object, pod: &Object) -> bool {
    selectors::selects(job, pod) && {
        let value = job.value();
        !managed_elsewhere(Job::new(&value)) && !finish::finished(Job::new(&value))
    }
}

pub(super) fn decide(context: Context<'_>, object: &Arc<Object>) -> Result<Decision, ObjectError> {
    let mut sync = JobSync::new(context, object);
    let deleting = object.facet.deleting.is_some();
    if let Some(completed) = with_generated_selector(object)
        && !deleting
    {
        return Ok(Decision::one(
            replace(object, &completed)?.into_iter().collect(),
            "generate the selector and pod labels",
        ));
    }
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
    if let Some(message) = failure_policy::job_failure(sync.job(), &pods, sync.spec.only_failed)
        && !deleting
    {
        finish::set_failure_target(&mut sync, failure_policy::REASON, &message);
    }
    if !sync.count(pods) {
        return sync.finish("count a batch of finished pods");
    }
    if deleting {
        sync.count_waiting();
        return sync.finish("count the pods of a Job that is being deleted");
    }
    if let Some((reason, message)) = finish::failing(sync.job()) {
        finish::fail(&mut sync, &reason, &message)?;
        return sync.finish(reason);
    }
    if let Some((reason, message)) = finish::succeeding(sync.job()) {
        finish::succeed(&mut sync, &reason, &message)?;
        return sync.finish(reason);
    }
    running::start(&mut sync);
    if let Some((reason, message)) = failure(&mut sync) {
        finish::fail(&mut sync, reason, message)?;
        return sync.finish(reason);
    }
    if let Some((reason, message)) = success(&sync) {
        finish::succeed(&mut sync, reason, &message)?;
        return sync.finish(reason);
    }
    let note = running::manage_pods(&mut sync)?;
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
    match running::deadline(sync) {
        Some(due) if due <= sync.now => {
            Some(("DeadlineExceeded", "Job was active longer than specified deadline"))
        }
        due => {
            if let Some(due) = due {
                sync.wake(due);
            }
            failed_indexes(sync)
        }
    }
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
    let enough = match sync.spec.completions {
        Some(completions) => sync.succeeded >= completions,
        None => sync.succeeded > 0 && sync.active.is_empty(),
    };
    let end = sync.spec.completions.filter(|_| sync.spec.indexed);
    let by_policy = end.and_then(|end| success_policy::met(sync.job(), &sync.done, end));
    let reached = || {
        enough
            .then(|| ("CompletionsReached", "Reached expected number of succeeded pods".to_owned()))
    };
    by_policy.map(|message| (success_policy::REASON, message)).or_else(reached)
}
