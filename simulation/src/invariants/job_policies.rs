//! The Job controller has a reason in the Job's spec for what it does.
//!
//! - A Job completes only with enough successes, and exceeds no deadline or backoff limit early.
//! - A finished Job is kept for its `ttlSecondsAfterFinished`.
//! - No pod is created beyond the backoff limit, for an index that has an active pod, or in place
//!   of a terminating pod under `podReplacementPolicy: Failed`.
//! - A pod that the Job deletes itself is no longer tracked, so it does not count as failed.
use super::job_counts::TRACKING;
use crate::evidence::Evidence;
use crate::evidence::commands::AppliedCommand;
use crate::evidence::counterexample::Counterexample;
use crate::evidence::pods::{
    begins_deletion, dependents, has_ended, is_active, job_result, owner_of,
};
use crate::workloads::FORGED_NAMESPACE;
use api::kinds::conditions;
use api::unstructured::{items, number, text};
use model::object::Object;
use model::watch_event::{EventType, WatchEvent};

const JOBS: &str = "jobs.batch";
const INDEX: &str = "batch.kubernetes.io/job-completion-index";

pub(super) fn check(evidence: &Evidence) -> Result<(), Counterexample> {
    evidence.check_changes_by("job", |command, event| match &*event.object.key.resource {
        _ if &*event.object.key.namespace == FORGED_NAMESPACE => Ok(()),
        JOBS if begins_deletion(event) => check_expiry(evidence, event),
        JOBS => check_result(evidence, event),
        "pods" if event.event_type == EventType::Added => check_new_pod(command, &event.object),
        "pods" if begins_deletion(event) => check_untracked(event),
        _ => Ok(()),
    })
}

fn check_untracked(event: &WatchEvent) -> Result<(), String> {
    let pod = event.object.value();
    let is_tracked = items(&pod, "/metadata/finalizers").iter().any(|name| name == TRACKING);
    if is_tracked && event.event_type != EventType::Deleted {
        return Err(format!(
            "{} is deleted by its Job, but will count as failed",
            event.object.key
        ));
    }
    Ok(())
}

fn check_expiry(evidence: &Evidence, event: &WatchEvent) -> Result<(), String> {
    let job = event.object.value();
    let end = job_result(&event.object).and_then(|(kind, _)| conditions::find(&job, kind));
    match end.zip(job["spec"]["ttlSecondsAfterFinished"].as_u64()) {
        Some((end, ttl)) if !evidence.is_early(event, &end["lastTransitionTime"], ttl) => Ok(()),
        _ => Err(format!("{} is deleted before it has expired", event.object.key)),
    }
}

fn check_result(evidence: &Evidence, event: &WatchEvent) -> Result<(), String> {
    let Some((result, _)) = job_result(&event.object) else { return Ok(()) };
    let job = event.object.value();
    let spec = &job["spec"];
    let status = &job["status"];
    let count = |field: &str| status[field].as_i64().unwrap_or(0);
    let is_justified = match conditions::find(&job, result).map(|end| text(end, "/reason")) {
        _ if result == "Complete" && spec["successPolicy"].is_null() => {
            count("succeeded") >= number(spec, "/completions").unwrap_or(1)
        }
        Some("DeadlineExceeded") => spec["activeDeadlineSeconds"]
            .as_u64()
            .is_some_and(|seconds| !evidence.is_early(event, &status["startTime"], seconds)),
        // With `OnFailure`, the restarts of containers count too.
        Some("BackoffLimitExceeded") if text(spec, "/template/spec/restartPolicy") == "Never" => {
            Some(count("failed")) > number(spec, "/backoffLimit")
        }
        _ => true,
    };
    if is_justified {
        Ok(())
    } else {
        Err(format!("{} ends too early: {status}", event.object.key))
    }
}

fn check_new_pod(command: &AppliedCommand, pod: &Object) -> Result<(), String> {
    let Some(owner) = owner_of(&command.read, JOBS, pod) else { return Ok(()) };
    let job = owner.value();
    if number(&job, "/status/failed") > number(&job, "/spec/backoffLimit") {
        return Err(format!("{} is created beyond the backoff limit", pod.key));
    }

    let waits_for_end = job["spec"]["podReplacementPolicy"] == "Failed";
    let mut others = dependents(&command.read, "pods", owner);
    others.retain(|other| if waits_for_end { !has_ended(other) } else { is_active(other) });
    // The command may delete a pod together with the creation of its replacement.
    others.retain(|other| command.changes.iter().all(|change| change.object.uid != other.uid));
    let index = pod.facet.label(INDEX);
    if index.is_some() && others.iter().any(|other| other.facet.label(INDEX) == index) {
        return Err(format!("{} has the index of another pod", pod.key));
    }
    if waits_for_end && Some(others.len() as u64) >= job["spec"]["parallelism"].as_u64() {
        return Err(format!("{} replaces a pod that has not ended", pod.key));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::invariants::api_example::{LogBuilder, named, pod};
    use serde_json::json;

    const ACTOR: &str = "system:controller:job";

    fn fails(log: LogBuilder, text: &str) -> bool {
        check(&log.build()).is_err_and(|found| found.text.contains(text))
    }

    fn with_job(status: serde_json::Value) -> LogBuilder {
        let spec = json!({
            "completions": 2, "parallelism": 1, "backoffLimit": 1, "podReplacementPolicy": "Failed",
        });
        let job = named("d", "job", json!({"spec": spec, "status": status}));
        LogBuilder::default().put(ACTOR, JOBS, job)
    }

    fn with_pod(log: LogBuilder, name: &str) -> LogBuilder {
        let pod = log.owned_by(JOBS, "job", pod(name, "", 1));
        log.put(ACTOR, "pods", pod)
    }

    #[test]
    fn violations_are_found() {
        let conditions = json!([{"type": "Complete", "status": "True"}]);
        let complete = |count: u64| with_job(json!({"succeeded": count, "conditions": conditions}));
        assert_eq!(check(&complete(2).build()), Ok(()));
        assert!(fails(complete(1), "ends too early"));
        assert!(fails(complete(2).delete(ACTOR, JOBS, "d", "job"), "before it has expired"));

        let retried = |count: u64| with_pod(with_job(json!({"failed": count})), "first");
        assert_eq!(check(&retried(1).build()), Ok(()));
        assert!(fails(retried(2), "beyond the backoff limit"));
        assert!(fails(with_pod(retried(1), "second"), "has not ended"));
    }
}
