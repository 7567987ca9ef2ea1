//! Tests of Jobs and CronJobs: completion, failures, deletion, suspension and deadlines.

use crate::cluster;
use crate::cluster::jobs::{
    JOBS, TRACKING, active, counts, current_job, end, end_all, events, indexes, job, name, started,
    tracked_pods,
};
use crate::cluster::{Cluster, condition};
use serde_json::{Value, json};

#[test]
fn a_job_runs_until_it_reaches_its_completions() {
    let mut cluster = started(json!({"completions": 3, "parallelism": 2}));
    let uid = current_job(&cluster)["metadata"]["uid"].clone();
    assert_eq!(
        current_job(&cluster)["spec"]["selector"],
        json!({"matchLabels": {"batch.kubernetes.io/controller-uid": uid}})
    );
    assert_eq!(current_job(&cluster)["metadata"]["generation"], 1);
    assert_eq!((counts(&cluster), tracked_pods(&cluster)), ([2, 0, 0], 2));
    assert_eq!(current_job(&cluster)["status"]["ready"], 2);
    for pod in active(&cluster) {
        let labels = &pod["metadata"]["labels"];
        assert_eq!((&labels["controller-uid"], &labels["job-name"]), (&uid, &json!("w")));
        assert_eq!(
            (
                &labels["batch.kubernetes.io/controller-uid"],
                &labels["batch.kubernetes.io/job-name"]
            ),
            (&uid, &json!("w"))
        );
    }
    let first = active(&cluster).remove(0);
    end(&mut cluster, &first, "Succeeded");
    cluster.settle();
    assert_eq!(counts(&cluster), [2, 1, 0]);
    let second = active(&cluster).remove(0);
    end(&mut cluster, &second, "Succeeded");
    cluster.settle();
    assert_eq!(counts(&cluster), [1, 2, 0], "no more than are still needed");
    end_all(&mut cluster, "Succeeded");
    assert_eq!((counts(&cluster), tracked_pods(&cluster)), ([0, 3, 0], 0));
    let status = current_job(&cluster)["status"].clone();
    assert_eq!(
        (&status["ready"], &status["terminating"], &status["uncountedTerminatedPods"]),
        (&json!(0), &json!(0), &json!({}))
    );
    assert!(status["startTime"].is_string() && status["completionTime"].is_string());
    for kind in ["SuccessCriteriaMet", "Complete"] {
        assert_eq!(condition(&current_job(&cluster), kind), ("True", "CompletionsReached"));
    }
    assert_eq!(cluster.list("pods", "default").len(), 3, "finished pods are kept for their logs");
    let recorded = events(&cluster);
    assert!(
        recorded.contains(&"SuccessfulCreate".into()) && recorded.contains(&"Completed".into()),
        "{recorded:?}"
    );
    cluster.delete(JOBS, "default", "w", "");
    cluster.settle();
    assert!(cluster.list("pods", "default").is_empty());
}

#[test]
fn a_work_queue_is_done_when_one_pod_succeeded_and_none_is_left() {
    let mut cluster = started(json!({"parallelism": 3}));
    assert_eq!(counts(&cluster), [3, 0, 0]);
    let pods = active(&cluster);
    end(&mut cluster, &pods[0], "Succeeded");
    end(&mut cluster, &pods[1], "Failed");
    cluster.settle();
    cluster.advance(60);
    assert_eq!(counts(&cluster), [1, 1, 1], "no pod is created");
    end_all(&mut cluster, "Succeeded");
    assert_eq!(
        (counts(&cluster), condition(&current_job(&cluster), "Complete").0),
        ([0, 2, 1], "True")
    );
}

#[test]
fn each_index_succeeds_once() {
    let mut cluster =
        started(json!({"completions": 4, "parallelism": 2, "completionMode": "Indexed"}));
    assert_eq!(indexes(&cluster), ["0", "1"]);
    for pod in active(&cluster) {
        let index = pod["metadata"]["annotations"]["batch.kubernetes.io/job-completion-index"]
            .as_str()
            .expect("an index");
        let stem = format!("w-{index}-");
        assert!(
            name(&pod).starts_with(&stem) && name(&pod).len() == stem.len() + 5,
            "{}",
            name(&pod)
        );
        assert_eq!(pod["spec"]["hostname"], format!("w-{index}"));
        assert_eq!(pod["spec"]["containers"][0]["env"][0]["name"], "JOB_COMPLETION_INDEX");
    }
    let pods = active(&cluster);
    end(&mut cluster, &pods[1], "Succeeded");
    cluster.settle();
    assert_eq!(
        (indexes(&cluster).join(","), &current_job(&cluster)["status"]["completedIndexes"]),
        ("0,2".into(), &json!("1"))
    );
    end(&mut cluster, &pods[0], "Failed");
    cluster.settle();
    assert_eq!((indexes(&cluster).join(","), counts(&cluster)), ("2".into(), [1, 1, 1]));
    cluster.advance(10);
    assert_eq!(indexes(&cluster), ["0", "2"]);
    end_all(&mut cluster, "Succeeded");
    end_all(&mut cluster, "Succeeded");
    assert_eq!(
        (counts(&cluster), &current_job(&cluster)["status"]["completedIndexes"]),
        ([0, 4, 1], &json!("0-3"))
    );
    assert_eq!(condition(&current_job(&cluster), "Complete").0, "True");
}

#[test]
fn failures_back_off_exponentially_until_the_backoff_limit() {
    let mut cluster = started(json!({"completions": 2, "parallelism": 1, "backoffLimit": 2}));
    for wait in [10, 20] {
        end_all(&mut cluster, "Failed");
        cluster.advance(wait - 1);
        assert_eq!(counts(&cluster)[0], 0, "{wait} seconds are not over");
        cluster.advance(1);
        assert_eq!(counts(&cluster)[0], 1, "{wait} seconds are over");
    }
    end_all(&mut cluster, "Failed");
    assert_eq!(counts(&cluster), [0, 0, 3]);
    for kind in ["FailureTarget", "Failed"] {
        assert_eq!(condition(&current_job(&cluster), kind), ("True", "BackoffLimitExceeded"));
    }
    assert!(
        events(&cluster).contains(&"BackoffLimitExceeded".into())
            && current_job(&cluster)["status"]["completionTime"].is_null()
    );
    cluster.advance(1_000);
    assert_eq!(active(&cluster).len(), 0);
}

#[test]
fn container_restarts_count_towards_the_backoff_limit() {
    let mut cluster = started(json!({"backoffLimit": 3}));
    cluster.update(JOBS, "default", "w", |job| {
        job["spec"]["template"]["spec"]["restartPolicy"] = "OnFailure".into()
    });
    for restarts in 1..=3 {
        let pod = active(&cluster).remove(0);
        cluster.update("pods", "default", &name(&pod), |pod| {
            pod["status"]["containerStatuses"] = json!([{"name": "c", "restartCount": restarts}]);
        });
        cluster.settle();
        assert_eq!(counts(&cluster)[0], i64::from(restarts < 3), "{restarts} restarts");
    }
    assert_eq!(condition(&current_job(&cluster), "Failed"), ("True", "BackoffLimitExceeded"));
    assert!(cluster.list("pods", "default").is_empty());
}

#[test]
fn a_suspended_job_has_no_pods_and_resumes_with_its_counts() {
    let mut cluster =
        started(json!({"completions": 3, "parallelism": 2, "activeDeadlineSeconds": 60}));
    let first = active(&cluster).remove(0);
    end(&mut cluster, &first, "Succeeded");
    cluster.settle();
    cluster.update(JOBS, "default", "w", |job| job["spec"]["suspend"] = true.into());
    cluster.settle();
    assert_eq!(
        (counts(&cluster), active(&cluster).len(), tracked_pods(&cluster)),
        ([0, 1, 0], 0, 0)
    );
    assert_eq!(condition(&current_job(&cluster), "Suspended"), ("True", "JobSuspended"));
    cluster.advance(1_800);
    cluster.update(JOBS, "default", "w", |job| job["spec"]["suspend"] = false.into());
    cluster.settle();
    assert_eq!(condition(&current_job(&cluster), "Suspended"), ("False", "JobResumed"));
    assert_eq!(counts(&cluster), [2, 1, 0]);
    cluster.advance(59);
    end_all(&mut cluster, "Succeeded");
    assert_eq!(
        (counts(&cluster), condition(&current_job(&cluster), "Complete").0),
        ([0, 3, 0], "True")
    );
    let recorded = events(&cluster);
    for reason in ["Suspended", "Resumed", "SuccessfulDelete"] {
        assert!(recorded.contains(&reason.into()), "{reason} in {recorded:?}");
    }
}

#[test]
fn a_job_fails_after_active_deadline_seconds() {
    let mut cluster =
        started(json!({"completions": 3, "parallelism": 2, "activeDeadlineSeconds": 30}));
    let first = active(&cluster).remove(0);
    end(&mut cluster, &first, "Succeeded");
    cluster.settle();
    cluster.advance(29);
    assert_eq!(counts(&cluster), [2, 1, 0]);
    cluster.lost.insert("n1".into());
    cluster.advance(2);
    assert_eq!(
        (counts(&cluster), &current_job(&cluster)["status"]["terminating"]),
        ([0, 1, 2], &json!(2))
    );
    assert_eq!(condition(&current_job(&cluster), "FailureTarget"), ("True", "DeadlineExceeded"));
    assert_eq!(condition(&current_job(&cluster), "Failed").0, "", "not before its pods have ended");
    cluster.lost.clear();
    cluster.settle();
    assert_eq!(condition(&current_job(&cluster), "Failed"), ("True", "DeadlineExceeded"));
    assert_eq!(
        (counts(&cluster), &current_job(&cluster)["status"]["terminating"]),
        ([0, 1, 2], &json!(0))
    );
}

#[test]
fn a_finished_job_and_its_pods_are_deleted_after_the_ttl() {
    let mut cluster = started(json!({"ttlSecondsAfterFinished": 100}));
    end_all(&mut cluster, "Succeeded");
    cluster.advance(99);
    assert_eq!(counts(&cluster), [0, 1, 0]);
    cluster.advance(2);
    assert!(
        cluster.get(JOBS, "default", "w").is_none() && cluster.list("pods", "default").is_empty()
    );
}

#[test]
fn a_job_managed_by_another_controller_is_not_reconciled() {
    for (manager, ours) in [("kubernetes.io/job-controller", true), ("example.com/multi", false)] {
        let mut cluster = Cluster::new(1);
        cluster.create("pods", cluster::pod("early", json!({"app": "w"})));
        let mut value =
            job(json!({"managedBy": manager, "completions": 1, "ttlSecondsAfterFinished": 100,
            "manualSelector": true, "selector": {"matchLabels": {"app": "w"}}}));
        value["spec"]["template"]["metadata"] = json!({"labels": {"app": "w"}});
        cluster.create(JOBS, value);
        cluster.new_leader();
        cluster.settle();
        assert_eq!(
            (counts(&cluster)[0], tracked_pods(&cluster)),
            if ours { (1, 1) } else { (0, 0) },
            "{manager}"
        );
        assert_eq!(current_job(&cluster)["status"] == json!({}), !ours);
        // The managing controller finishes the Job. The TTL applies in both cases.
        if ours {
            end_all(&mut cluster, "Succeeded");
        } else {
            let since = cluster.now().rfc3339();
            cluster.update(JOBS, "default", "w", |job| {
                job["status"]["conditions"] =
                    json!([{"type": "Failed", "status": "True", "lastTransitionTime": since}]);
            });
        }
        cluster.advance(99);
        assert!(cluster.get(JOBS, "default", "w").is_some());
        cluster.advance(2);
        assert!(cluster.get(JOBS, "default", "w").is_none(), "{manager}");
    }
    // The selector is generated regardless of `managedBy`.
    let cluster = started(json!({"managedBy": "example.com/multi"}));
    let labels = &current_job(&cluster)["spec"]["selector"]["matchLabels"];
    assert!(labels["batch.kubernetes.io/controller-uid"].is_string());
    assert!(cluster.list("pods", "default").is_empty());
}

#[test]
fn a_pod_that_is_deleted_after_it_succeeded_is_counted_once() {
    let mut cluster = started(json!({"completions": 2, "parallelism": 1}));
    let pod = active(&cluster).remove(0);
    end(&mut cluster, &pod, "Succeeded");
    cluster.delete("pods", "default", &name(&pod), TRACKING);
    cluster.settle();
    assert_eq!(counts(&cluster), [1, 1, 0]);
    let pod = active(&cluster).remove(0);
    end(&mut cluster, &pod, "Succeeded");
    cluster.settle();
    cluster.delete("pods", "default", &name(&pod), "");
    cluster.settle();
    assert_eq!(
        (counts(&cluster), condition(&current_job(&cluster), "Complete").0),
        ([0, 2, 0], "True")
    );
}

#[test]
fn a_pod_that_is_deleted_while_it_runs_has_failed() {
    let mut cluster = started(json!({"completions": 1}));
    let pod = active(&cluster).remove(0);
    cluster.delete("pods", "default", &name(&pod), TRACKING);
    cluster.settle();
    cluster.advance(10);
    assert_eq!(counts(&cluster), [1, 0, 1]);
    // With `podReplacementPolicy: Failed`, the pod is neither counted nor replaced until it has
    // terminated.
    let mut cluster = started(json!({"completions": 1, "podReplacementPolicy": "Failed"}));
    let pod = active(&cluster).remove(0);
    cluster.delete("pods", "default", &name(&pod), TRACKING);
    cluster.settle();
    cluster.advance(20);
    assert_eq!(
        (counts(&cluster), &current_job(&cluster)["status"]["terminating"]),
        ([0, 0, 0], &json!(1))
    );
    end(&mut cluster, &pod, "Succeeded");
    cluster.settle();
    assert_eq!(
        (counts(&cluster), condition(&current_job(&cluster), "Complete").0),
        ([0, 1, 0], "True")
    );
}

#[test]
fn a_new_leader_continues_a_running_job() {
    let mut cluster = started(json!({"completions": 3, "parallelism": 2}));
    let pods = active(&cluster);
    end(&mut cluster, &pods[0], "Succeeded");
    end(&mut cluster, &pods[1], "Failed");
    cluster.new_leader();
    cluster.settle();
    assert_eq!(counts(&cluster), [0, 1, 1]);
    cluster.advance(5);
    cluster.new_leader();
    cluster.settle();
    assert_eq!(counts(&cluster), [0, 1, 1], "the backoff is unchanged");
    cluster.advance(5);
    assert_eq!(counts(&cluster), [2, 1, 1]);
    cluster.new_leader();
    end_all(&mut cluster, "Succeeded");
    cluster.new_leader();
    cluster.settle();
    assert_eq!(
        (counts(&cluster), condition(&current_job(&cluster), "Complete").0),
        ([0, 3, 1], "True")
    );
}

#[test]
fn pods_deleted_for_lower_parallelism_do_not_count_as_failed() {
    let mut cluster = started(json!({"completions": 9, "parallelism": 4}));
    for parallelism in [1, 6, 0, 2] {
        cluster.update(JOBS, "default", "w", |job| job["spec"]["parallelism"] = parallelism.into());
        cluster.settle();
        assert_eq!(counts(&cluster), [parallelism, 0, 0]);
    }
}

#[test]
fn pods_of_a_deleted_job_lose_the_tracking_finalizer() {
    for finalizer in ["", "orphan", "foregroundDeletion"] {
        let mut cluster = started(json!({"completions": 2, "parallelism": 2}));
        cluster.delete(JOBS, "default", "w", finalizer);
        cluster.settle();
        assert!(cluster.get(JOBS, "default", "w").is_none());
        assert_eq!(
            (cluster.list("pods", "default").len(), tracked_pods(&cluster)),
            (if finalizer == "orphan" { 2 } else { 0 }, 0)
        );
    }
}

#[test]
fn a_job_with_a_manual_selector_adopts_orphans() {
    let mut cluster = Cluster::new(1);
    cluster.create("pods", cluster::pod("early", json!({"app": "w"})));
    let mut value = job(json!({"completions": 2, "parallelism": 2, "manualSelector": true,
        "selector": {"matchLabels": {"app": "w"}}}));
    value["spec"]["template"]["metadata"] = json!({"labels": {"app": "w"}});
    cluster.create(JOBS, value);
    cluster.new_leader();
    cluster.settle();
    assert_eq!((counts(&cluster), tracked_pods(&cluster)), ([2, 0, 0], 2));
    assert!(active(&cluster).iter().any(|pod| name(pod) == "early"));
    cluster
        .update("pods", "default", "early", |pod| pod["metadata"]["labels"] = json!({"app": "x"}));
    cluster.settle();
    assert_eq!(
        (active(&cluster).len(), tracked_pods(&cluster)),
        (3, 2),
        "the pod is released and replaced"
    );
}

/// A CronJob `n` that is due every five minutes.
pub(crate) fn nightly(spec: Value) -> Cluster {
    let mut cluster = Cluster::new(1);
    let mut cron = json!({
        "apiVersion": "batch/v1", "kind": "CronJob",
        "metadata": {"name": "n", "namespace": "default", "generation": 1},
        "spec": {
            "schedule": "*/5 * * * *",
            "jobTemplate": {"metadata": {"labels": {"a": "b"}}, "spec": job(json!({}))["spec"]},
        },
    });
    for (field, value) in spec.as_object().expect("the spec is an object") {
        cron["spec"][field] = value.clone();
    }
    let kind = api::kinds::builtin()
        .iter()
        .find(|kind| &*kind.resource == "cronjobs.batch")
        .expect("cron jobs");
    api::kinds::default(kind, &mut cron);
    cluster.create("cronjobs.batch", cron);
    cluster.settle();
    cluster
}

fn at_work(cluster: &Cluster) -> usize {
    cluster.get("cronjobs.batch", "default", "n").expect("the object exists")["status"]["active"]
        .as_array()
        .map_or(0, Vec::len)
}

#[test]
fn a_cron_job_creates_a_job_each_time_it_is_due() {
    let mut cluster = nightly(json!({}));
    assert_eq!(cluster.list(JOBS, "default").len(), 0);
    cluster.advance(5 * 60);
    let made = cluster.list(JOBS, "default");
    assert_eq!(
        (made.len(), at_work(&cluster), &made[0]["metadata"]["labels"]["a"]),
        (1, 1, &json!("b"))
    );
    assert_eq!(made[0]["metadata"]["name"], format!("n-{}", cluster.now().0 / 300_000 * 5));
    for _ in 0..5 {
        end_all(&mut cluster, "Succeeded");
        assert_eq!(at_work(&cluster), 0);
        cluster.advance(5 * 60);
    }
    assert_eq!(cluster.list(JOBS, "default").len(), 4, "three finished Jobs and one active Job");
    let cron = cluster.get("cronjobs.batch", "default", "n").expect("the object exists");
    assert!(
        cron["status"]["lastSuccessfulTime"].is_string()
            && cron["status"]["lastScheduleTime"].is_string()
    );
    cluster.delete("cronjobs.batch", "default", "n", "");
    cluster.settle();
    assert!(cluster.list(JOBS, "default").is_empty() && cluster.list("pods", "default").is_empty());
}

#[test]
fn a_cron_job_follows_its_time_zone_or_an_interval() {
    // The zone is UTC+5:45, so minute 0 there is minute 15 in UTC.
    let mut cluster = nightly(json!({"schedule": "0 * * * *", "timeZone": "Asia/Kathmandu"}));
    cluster.advance(60 * 60);
    let made = cluster.list(JOBS, "default");
    let due = made[0]["metadata"]["annotations"]["batch.kubernetes.io/cronjob-scheduled-timestamp"]
        .as_str();
    assert!(due.is_some_and(|due| due.ends_with(":00:00+05:45")), "{due:?}");
    let number = made[0]["metadata"]["name"]
        .as_str()
        .and_then(|name| name.strip_prefix("n-")?.parse::<u64>().ok());
    assert_eq!((made.len(), number.map(|minutes| minutes % 60)), (1, Some(15)));

    let mut cluster = nightly(json!({"schedule": "@every 7m"}));
    cluster.advance(7 * 60 - 2);
    assert!(cluster.list(JOBS, "default").is_empty());
    cluster.advance(2 * 7 * 60 + 2);
    assert_eq!(cluster.list(JOBS, "default").len(), 3);
}

#[test]
fn overlapping_jobs_follow_the_concurrency_policy() {
    for (policy, made) in [("Allow", 3), ("Forbid", 1), ("Replace", 1)] {
        let mut cluster = nightly(json!({"concurrencyPolicy": policy}));
        cluster.advance(15 * 60);
        assert_eq!(
            (cluster.list(JOBS, "default").len(), at_work(&cluster)),
            (made, made),
            "{policy}"
        );
        let newest = cluster.list(JOBS, "default").remove(made - 1);
        let first =
            newest["metadata"]["name"] == format!("n-{}", cluster.now().0 / 300_000 * 5 - 10);
        assert_eq!(first, policy == "Forbid");
    }
}

#[test]
fn a_suspended_or_late_cron_job_creates_no_job() {
    let mut cluster = nightly(json!({"suspend": true, "startingDeadlineSeconds": 30}));
    cluster.advance(60 * 60);
    assert!(cluster.list(JOBS, "default").is_empty());
    let since_due = cluster.now().0 / 1_000 % 300;
    cluster.advance(300 - since_due + 60);
    cluster.update("cronjobs.batch", "default", "n", |cron| cron["spec"]["suspend"] = false.into());
    cluster.settle();
    assert!(
        cluster.list(JOBS, "default").is_empty(),
        "a minute late, and thirty seconds are allowed"
    );
    cluster.advance(5 * 60);
    assert_eq!(cluster.list(JOBS, "default").len(), 1);
    for (field, bad, reason) in [
        ("schedule", "x", "UnparseableSchedule"),
        ("timeZone", "Europe/Nowhere", "UnknownTimeZone"),
    ] {
        let mut cluster = nightly(json!({field: bad}));
        cluster.advance(60 * 60 / 2);
        let events = cluster.list("events", "default");
        assert!(
            events.iter().any(|event| event["reason"] == reason && event["count"] == 1),
            "{events:?}"
        );
    }
}

fn cron_job_events(cluster: &Cluster) -> Vec<String> {
    let mut events = cluster.list("events", "default");
    events.retain(|event| event["involvedObject"]["kind"] == "CronJob");
    events.iter().filter_map(|event| event["reason"].as_str().map(str::to_owned)).collect()
}

#[test]
fn a_cron_job_reports_a_deleted_active_job_but_not_a_replaced_one() {
    let mut cluster = nightly(json!({"concurrencyPolicy": "Replace"}));
    cluster.advance(10 * 60);
    assert!(!cron_job_events(&cluster).contains(&"MissingJob".into()));

    let active = name(&cluster.list(JOBS, "default")[0]);
    cluster.delete(JOBS, "default", &active, "");
    cluster.settle();
    assert!(cron_job_events(&cluster).contains(&"MissingJob".into()));
    assert_eq!(at_work(&cluster), 0);
}

#[test]
fn only_a_scheduled_job_forbids_the_next_one() {
    let mut cluster = nightly(json!({"concurrencyPolicy": "Forbid"}));
    let uid = cluster.view().get("cronjobs.batch", "default", "n").expect("the CronJob").uid;
    let mut manual = job(json!({}));
    manual["metadata"]["ownerReferences"] = json!([{
        "apiVersion": "batch/v1", "kind": "CronJob", "name": "n", "uid": uid.to_string(),
        "controller": true,
    }]);
    cluster.create(JOBS, manual);
    cluster.settle();
    assert_eq!(cron_job_events(&cluster), ["UnexpectedJob"]);

    cluster.advance(10 * 60);
    assert_eq!((cluster.list(JOBS, "default").len(), at_work(&cluster)), (2, 1));
    assert!(cron_job_events(&cluster).contains(&"JobAlreadyActive".into()));
}
