//! The CronJobs of the workload `cron-jobs` create and delete only the Jobs that they should.
//!
//! - The scheduled times of their Jobs ascend, and no Job is created before its time.
//! - A suspended CronJob starts nothing. Only the policy `Allow` lets two Jobs be active.
//! - Only the policy `Replace` deletes an active Job, and only a history limit a finished one.
use crate::evidence::Evidence;
use crate::evidence::commands::AppliedCommand;
use crate::evidence::counterexample::Counterexample;
use crate::evidence::pods::{begins_deletion, dependents, job_result, owner_of};
use crate::workloads::cron_jobs::NAMESPACE;
use model::object::Object;
use model::revision::Millis;
use model::watch_event::EventType;
use std::collections::BTreeMap;

const JOBS: &str = "jobs.batch";
const SCHEDULED_AT: &str = "batch.kubernetes.io/cronjob-scheduled-timestamp";

pub(super) fn check(evidence: &Evidence) -> Result<(), Counterexample> {
    let mut last_runs = BTreeMap::new();
    evidence.check_changes_by("cron_job", |command, event| {
        let job = &event.object;
        if &*job.key.resource != JOBS || &*job.key.namespace != NAMESPACE {
            return Ok(());
        }
        let Some(owner) = owner_of(&command.read, "cronjobs.batch", job) else { return Ok(()) };
        if event.event_type != EventType::Added {
            return check_deletion(evidence, command, owner, job);
        }

        let scheduled = &job.value_at(&["metadata", "annotations"])[SCHEDULED_AT];
        let time = scheduled.as_str().and_then(Millis::parse);
        let previous = last_runs.insert(owner.uid, time).flatten();
        if time <= previous && !evidence.clocks_were_wrong {
            return Err(format!("{} repeats the run of {scheduled}, or an older one", job.key));
        }
        if evidence.is_early(event, scheduled, 0) {
            return Err(format!("{} is created before {scheduled}", job.key));
        }
        check_start(command, owner)
    })
}

fn check_start(command: &AppliedCommand, cron_job: &Object) -> Result<(), String> {
    let key = &cron_job.key;
    let spec = cron_job.value_at(&["spec"]);
    if spec["suspend"] == true {
        return Err(format!("{key} starts a Job while it is suspended"));
    }
    for other in dependents(&command.read, JOBS, cron_job) {
        let mut deletions = command.changes.iter().filter(|change| begins_deletion(change));
        let is_deleted = other.facet.deleting.is_some()
            || deletions.any(|deletion| deletion.object.uid == other.uid);
        if spec["concurrencyPolicy"] != "Allow" && job_result(other).is_none() && !is_deleted {
            return Err(format!("{key} starts a Job while {} is active", other.key));
        }
    }
    Ok(())
}

fn check_deletion(
    evidence: &Evidence,
    command: &AppliedCommand,
    cron_job: &Object,
    job: &Object,
) -> Result<(), String> {
    let spec = cron_job.value_at(&["spec"]);
    // The Job may have finished since the controller has read it.
    let result = command.read.get_key(&job.key).and_then(|job| job_result(job));
    let is_allowed = match result {
        None => spec["concurrencyPolicy"] == "Replace" && spec["suspend"] != true,
        Some((_, limit)) => {
            let mut newer = dependents(&command.read, JOBS, cron_job);
            newer.retain(|other| other.uid != job.uid && job_result(other) == result);
            newer.retain(|other| other.created >= job.created || evidence.clocks_were_wrong);
            Some(newer.len() as u64) >= spec[limit].as_u64()
        }
    };
    if is_allowed { Ok(()) } else { Err(format!("{} is deleted without a reason", job.key)) }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::invariants::api_example::{LogBuilder, named};
    use serde_json::json;

    const ACTOR: &str = "system:controller:cron_job";

    fn fails(log: LogBuilder, text: &str) -> bool {
        check(&log.build()).is_err_and(|found| found.text.contains(text))
    }

    fn with_job(log: LogBuilder, name: &str, second: u64) -> LogBuilder {
        let time = Millis(second * 1_000).rfc3339();
        let job =
            named(NAMESPACE, name, json!({"metadata": {"annotations": {SCHEDULED_AT: time}}}));
        let job = log.owned_by("cronjobs.batch", "cron", job);
        log.put(ACTOR, JOBS, job)
    }

    #[test]
    fn violations_are_found() {
        let started = |policy: &str| {
            let cron_job = named(NAMESPACE, "cron", json!({"spec": {"concurrencyPolicy": policy}}));
            with_job(LogBuilder::default().put("a", "cronjobs.batch", cron_job), "first", 1)
        };
        assert_eq!(check(&with_job(started("Allow"), "second", 2).build()), Ok(()));
        assert!(fails(with_job(started("Allow"), "second", 1), "repeats"));
        assert!(fails(with_job(started("Allow"), "second", 9), "is created before"));
        assert!(fails(with_job(started("Forbid"), "second", 2), "is active"));
        assert!(fails(
            started("Allow").delete(ACTOR, JOBS, NAMESPACE, "first"),
            "without a reason"
        ));
    }
}
