//! Objects with timers that exist while the clocks are wrong, and are observed afterwards.
use super::worker::WorkloadClient;
use crate::harness::Harness;
use crate::world::clock::Timed;
use crate::world::polling::until;
use api::typed::batch_v1::CronJob;
use api::typed::core_v1::Secret;
use model::revision::Millis;
use serde_json::{Value, json};
use std::time::Duration;

const NAMESPACE: &str = "timers";
const NAME: &str = "timer";
const MINUTE: Duration = Duration::from_secs(60);
/// More than the drift and the offsets of the simulated clocks, plus the time of a decision.
const SLACK: Duration = Duration::from_secs(10);
/// A container that has crashed may wait five minutes for its restart.
const RESTART_MAX: Duration = Duration::from_secs(600);
const ATTEMPTS: usize = 30;

/// Creates a CronJob for each minute, and a pod with a probe.
pub(crate) async fn create(worker: &mut WorkloadClient) {
    let container = json!({"name": NAME, "image": "registry.example/timer:1", "command": ["run"]});
    let job = json!({"spec": {
        "completions": 0, "parallelism": 0,
        "template": {"spec": {"restartPolicy": "Never", "containers": [container]}},
    }});
    let mut probed = container;
    probed["readinessProbe"] = json!({"tcpSocket": {"port": 80}, "periodSeconds": 2});
    let deployment = json!({
        "selector": {"matchLabels": {"app": NAME}},
        "template": {"metadata": {"labels": {"app": NAME}}, "spec": {"containers": [probed]}},
    });

    worker.namespace(NAMESPACE).await;
    for (group, resource, spec) in [
        ("batch", "cronjobs", json!({"schedule": "* * * * *", "jobTemplate": job})),
        ("apps", "deployments", deployment),
    ] {
        let path = format!("/apis/{group}/v1/namespaces/{NAMESPACE}/{resource}");
        answer(worker, "POST", &path, json!({"metadata": {"name": NAME}, "spec": spec})).await;
    }
}

/// Waits until a minute after `agreed`. Returns statements about the timers with their truth, and
/// deletes the objects.
pub(crate) async fn observe(
    harness: &Harness,
    worker: &mut WorkloadClient,
    agreed: rt::Instant,
) -> Vec<(&'static str, Timed<bool>)> {
    worker.prepare_convergence_with_retries().await;
    let _ = until(agreed.after(MINUTE).since(rt::now()), || {
        harness.restart_failed();
        Err(String::new())
    })
    .await;

    let began = rt::wall();
    let is_recent = |time: Millis| (began - MINUTE - SLACK..=rt::wall() + SLACK).contains(&time);
    let last_job = || {
        let cron_job = harness.view()?.get(CronJob::RESOURCE, NAMESPACE, NAME)?.value();
        CronJob::new(&cron_job).status().last_schedule_time().millis()
    };
    let log_time = harness.view().map(|view| view.time());
    let first_job = last_job();
    let next_job =
        || require(last_job().is_some_and(|time| is_recent(time) && Some(time) != first_job));

    let statements = vec![
        ("the log has the right time", Timed::now(log_time.is_some_and(is_recent))),
        ("a probe runs", Timed::now(probe_runs(harness).await)),
        ("a service account's token works", Timed::now(service_account_token_works(worker).await)),
        ("a join token is kept", Timed::now(join_token_is_kept(harness, worker).await)),
        ("a CronJob fires", Timed::now(until(MINUTE + SLACK, next_job).await.is_ok())),
    ];
    answer(worker, "DELETE", &format!("/api/v1/namespaces/{NAMESPACE}"), Value::Null).await;
    statements
}

async fn probe_runs(harness: &Harness) -> bool {
    let machines = harness.machines();
    let probes = || machines.values().map(|machine| machine.lock().probes).sum::<u64>();
    let is_running = || {
        let mut runs = machines.values().flat_map(|machine| machine.lives());
        runs.any(|run| run.container == NAME && run.to.is_none())
    };
    let before = probes();
    let limit = if is_running() { SLACK } else { RESTART_MAX };
    let probed = || require(probes() > before);
    until(limit, probed).await.is_ok() || !is_running() && until(RESTART_MAX, probed).await.is_ok()
}

async fn service_account_token_works(worker: &mut WorkloadClient) -> bool {
    let path = format!("/api/v1/namespaces/{NAMESPACE}/serviceaccounts/default/token");
    let issued = answer(worker, "POST", &path, json!({"spec": {}})).await;
    // Another member checks it.
    worker.client.turn();
    let review = json!({"spec": {"token": issued["status"]["token"]}});
    let reviews = "/apis/authentication.k8s.io/v1/tokenreviews";
    answer(worker, "POST", reviews, review).await["status"]["authenticated"] == true
}

/// The token cleaner deletes a new token at once if the log's time is ahead.
async fn join_token_is_kept(harness: &Harness, worker: &mut WorkloadClient) -> bool {
    let name = "bootstrap-token-timer0";
    let expires = (rt::wall() + 10 * MINUTE).rfc3339();
    let secret = json!({
        "metadata": {"name": name}, "type": "bootstrap.kubernetes.io/token",
        "stringData": {"expiration": expires},
    });
    let secrets = "/api/v1/namespaces/kube-system/secrets";
    answer(worker, "POST", secrets, secret).await;
    rt::sleep(SLACK).await;
    let is_kept = harness
        .view()
        .is_some_and(|view| view.get(Secret::RESOURCE, "kube-system", name).is_some());
    answer(worker, "DELETE", &format!("{secrets}/{name}"), Value::Null).await;
    is_kept
}

/// Repeats a request until a member has decided it.
pub(super) async fn answer(
    worker: &mut WorkloadClient,
    method: &str,
    path: &str,
    body: Value,
) -> Value {
    for _ in 0..ATTEMPTS {
        match worker.ask(method, path, body.clone()).await {
            Some((code, value)) if code < 429 => return value,
            _ => rt::sleep(Duration::from_secs(1)).await,
        }
    }
    Value::Null
}

fn require(holds: bool) -> Result<(), String> {
    if holds { Ok(()) } else { Err(String::new()) }
}
