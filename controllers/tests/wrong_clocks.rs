//! Timers that objects record while the clocks are a year ahead, after the log's time is set back.
use crate::cluster::jobs::{JOBS, active, current_job, end_all, started};
use crate::cluster::{Cluster, condition, replica_set};
use crate::jobs::nightly;
use crate::lifecycle::set_ready;
use model::revision::Millis;
use serde_json::json;

const YEAR: u64 = 365 * 86_400;
const SETS: &str = "replicasets.apps";

/// Sets the time back by a year. `is_done` must become true after `seconds`, and not before.
fn assert_ends_after(mut cluster: Cluster, seconds: u64, is_done: impl Fn(&Cluster) -> bool) {
    cluster.set_time_back(YEAR);
    cluster.advance(seconds - 2);
    assert!(!is_done(&cluster), "the timer ends early");
    cluster.advance(4);
    assert!(is_done(&cluster), "the timer does not end");
}

#[test]
fn a_cron_job_fires_again_and_records_its_last_success() {
    let mut cluster = nightly(json!({"successfulJobsHistoryLimit": 1}));
    let mut run_once = |seconds_back| {
        if seconds_back > 0 {
            cluster.set_time_back(seconds_back);
        }
        cluster.advance(5 * 60);
        end_all(&mut cluster, "Succeeded");
        let cron = cluster.get("cronjobs.batch", "default", "n").expect("the CronJob");
        let time = |field: &str| cron["status"][field].as_str().and_then(Millis::parse);
        assert_eq!(time("lastScheduleTime"), Some(Millis(cluster.now().0 / 300_000 * 300_000)));
        assert_eq!(time("lastSuccessfulTime"), Some(cluster.now()));
        assert_eq!(cluster.list(JOBS, "default").len(), 1);
    };
    run_once(0);
    run_once(YEAR);
}

#[test]
fn the_deadline_the_backoff_and_the_ttl_of_a_job_end() {
    let has_failed = |cluster: &Cluster| !current_job(cluster)["status"]["conditions"].is_null();
    assert_ends_after(started(json!({"activeDeadlineSeconds": 100})), 100, has_failed);

    let mut cluster = started(json!({}));
    end_all(&mut cluster, "Failed");
    assert_ends_after(cluster, 10, |cluster| !active(cluster).is_empty());

    let mut cluster = started(json!({"ttlSecondsAfterFinished": 50}));
    end_all(&mut cluster, "Succeeded");
    assert_eq!(condition(&current_job(&cluster), "Complete").0, "True");
    assert_ends_after(cluster, 50, |cluster| cluster.list(JOBS, "default").is_empty());
}

#[test]
fn a_job_that_has_started_in_the_future_completes_and_is_removed() {
    let mut cluster = started(json!({"ttlSecondsAfterFinished": 50}));
    cluster.set_time_back(YEAR);
    end_all(&mut cluster, "Succeeded");
    let job = current_job(&cluster);
    assert_eq!(condition(&job, "Complete").0, "True");
    assert_eq!(job["status"]["completionTime"], job["status"]["startTime"]);

    cluster.advance(52);
    assert!(cluster.list(JOBS, "default").is_empty());
}

#[test]
fn a_ready_pod_becomes_available() {
    let mut cluster = Cluster::new(1);
    let mut set = replica_set("web", 1);
    set["spec"]["minReadySeconds"] = 20.into();
    cluster.create(SETS, set);
    cluster.settle();
    assert_ends_after(cluster, 20, |cluster| {
        cluster.get(SETS, "default", "web").expect("the set")["status"]["availableReplicas"] == 1
    });
}

#[test]
fn the_pods_of_a_lost_node_are_evicted() {
    let mut cluster = Cluster::new(2);
    cluster.create(SETS, replica_set("web", 2));
    cluster.settle();
    cluster.lost.insert("n1".into());
    set_ready(&mut cluster, "n1", "Unknown");
    cluster.settle();
    assert_ends_after(cluster, 300, |cluster| {
        let pods = cluster.list("pods", "default");
        pods.iter().any(|pod| pod["metadata"]["deletionTimestamp"].is_string())
    });
}

#[test]
fn events_and_tokens_expire() {
    let cluster = started(json!({}));
    assert_ends_after(cluster, 3_600, |cluster| cluster.list("events", "default").is_empty());

    let mut cluster = Cluster::new(0);
    let expiration = Millis(cluster.now().0 + 60_000).rfc3339();
    let token = json!({
        "apiVersion": "v1", "kind": "Secret", "type": "bootstrap.kubernetes.io/token",
        "metadata": {"name": "bootstrap-token-abcdef", "namespace": "kube-system"},
        "data": {"expiration": api::format::base64::encode(expiration.as_bytes())},
    });
    cluster.create("secrets", token);
    assert_ends_after(cluster, 60, |cluster| cluster.list("secrets", "kube-system").is_empty());
}
