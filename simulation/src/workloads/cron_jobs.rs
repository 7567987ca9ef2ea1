//! A client that changes CronJobs, whose Jobs succeed, fail or keep running.
use super::steps::container;
use super::worker::{Workload, WorkloadClient, name};
use crate::world::polling::until;
use crate::world::random::RandomStream;
use serde_json::{Value, json};
use std::time::Duration;

pub(crate) const WORKLOAD: Workload = Workload {
    name: "cron-jobs",
    description: "create, change and suspend CronJobs of all policies; delete their Jobs; refuse \
        their pods",
    clients_max: 1,
    act: |worker| Box::pin(act(worker)),
};

pub(crate) const NAMESPACE: &str = "cron-jobs";
const CRON_JOBS: &str = "/apis/batch/v1/namespaces/cron-jobs/cronjobs";
const JOBS: &str = "/apis/batch/v1/namespaces/cron-jobs/jobs";
/// The name and the schedule of a CronJob that is due even in a short fault phase.
const FAST: (&str, &str) = ("fast", "@every 3s");
/// A Job is named after its minute, so only a CronJob that runs for minutes gets several Jobs.
const SLOW: (&str, &str) = ("slow", "* * * * *");
/// How long the slow CronJob goes on after the faults. It is due twice in that time.
const LAST_RUNS: Duration = Duration::from_secs(125);

async fn act(worker: &mut WorkloadClient) {
    match worker.random.below(20) {
        0..=14 => {
            let (name, schedule) = *worker.random.pick(&[FAST, SLOW]);
            let spec = draw_spec(&mut worker.random, schedule);
            let cron_job = json!({"metadata": {"name": name}, "spec": spec});
            worker.change_or_create(NAMESPACE, CRON_JOBS, spec, cron_job).await;
        }
        15..=17 => {
            let policy = *worker.random.pick(&["Background", "Foreground"]);
            worker.ask_about_any("DELETE", JOBS, json!({"propagationPolicy": policy})).await;
        }
        _ => {
            let level = *worker.random.pick(&["restricted", "privileged", "privileged"]);
            worker.enforce(NAMESPACE, level).await;
        }
    }
}

fn draw_spec(random: &mut RandomStream, schedule: &str) -> Value {
    let command: &[&str] = if random.chance(400) { &["run"] } else { &["toss", "600", "500"] };
    let pod = json!({
        "restartPolicy": "Never", "terminationGracePeriodSeconds": 1,
        "containers": [container("c", command)],
    });
    json!({
        "schedule": schedule, "suspend": random.chance(200),
        "concurrencyPolicy": random.pick(&["Allow", "Forbid", "Replace"]),
        "startingDeadlineSeconds": random.chance(300).then_some(2),
        "successfulJobsHistoryLimit": random.below(3), "failedJobsHistoryLimit": random.below(3),
        "jobTemplate": {"spec": {"backoffLimit": random.below(2), "template": {"spec": pod}}},
    })
}

/// Admits pods again, and suspends the CronJobs. Returns whether all writes succeeded.
pub(super) async fn clean_up(worker: &mut WorkloadClient) -> bool {
    if !worker.harness.scenario.has_workload(WORKLOAD.name) {
        return true;
    }
    if !worker.enforce(NAMESPACE, "privileged").await {
        return false;
    }

    let view = worker.harness.newest_view();
    let all: Vec<Value> =
        view.list("cronjobs.batch", Some(NAMESPACE)).map(|cron_job| cron_job.value()).collect();
    for cron_job in all {
        if cron_job["spec"]["suspend"] == true {
            continue;
        }
        if name(&cron_job) == SLOW.0 {
            let operate = || {
                worker.harness.restart_failed();
                Err(String::new())
            };
            // This wait always lasts until its limit.
            let _ = until(LAST_RUNS, operate).await;
        }
        let path = format!("{CRON_JOBS}/{}", name(&cron_job));
        let response = worker.ask("PATCH", &path, json!({"spec": {"suspend": true}})).await;
        if !matches!(response, Some((200, _))) {
            return false;
        }
    }
    true
}
