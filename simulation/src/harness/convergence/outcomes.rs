//! Checks what the workloads `daemon-sets`, `cron-jobs`, `stuck-rollouts`, `resizes` and
//! `containers` must have achieved in the end. The checks know only the fields that these workloads
//! use, so each looks at one namespace.
use super::workloads::ready;
use crate::evidence::placement::{has_labels, selects_node};
use crate::evidence::pods::{dependents, has_ended, job_result};
use crate::evidence::scheduling::node_of;
use crate::workloads::{containers, cron_jobs, daemon_sets, resizes, stuck_rollouts};
use api::kinds::conditions::is_true;
use api::unstructured::{items, text};
use model::object::Object;
use std::collections::BTreeSet;
use store::view::View;

/// Returns the first reason why one of these objects has not converged.
pub(super) fn check_outcomes(view: &View) -> Result<(), String> {
    let all = |resource, namespace| view.list(resource, Some(namespace));
    all("daemonsets.apps", daemon_sets::NAMESPACE).try_for_each(|set| check_daemons(view, set))?;
    all("cronjobs.batch", cron_jobs::NAMESPACE).try_for_each(|owner| check_jobs(view, owner))?;
    all("deployments.apps", stuck_rollouts::NAMESPACE)
        .try_for_each(|deployment| check_rollout(view, deployment))?;
    all("pods", resizes::NAMESPACE).try_for_each(|pod| check_resize(pod))?;
    all("pods", containers::NAMESPACE).try_for_each(|pod| check_containers(pod))
}

/// Checks that a DaemonSet has one current pod on each node that it selects, and counts them.
fn check_daemons(view: &View, set: &Object) -> Result<(), String> {
    let key = &set.key;
    let value = set.value();
    let template = &value["spec"]["template"];
    let nodes = view.list("nodes", None).filter(|node| ready(node));
    let selected = nodes.filter(|node| selects_node(&template["spec"], node));
    let wanted: BTreeSet<&str> = selected.map(|node| &*node.key.name).collect();
    let pods = dependents(view, "pods", set);
    let mut found: Vec<&str> = pods.iter().map(|pod| node_of(pod)).collect();
    found.sort_unstable();
    if !found.iter().eq(&wanted) || pods.iter().any(|pod| has_ended(pod)) {
        return Err(format!("{key} must run on {wanted:?}, and has pods on {found:?}"));
    }

    let mut counts =
        vec!["desiredNumberScheduled", "currentNumberScheduled", "numberReady", "numberAvailable"];
    if value["spec"]["updateStrategy"]["type"] != "OnDelete" {
        counts.push("updatedNumberScheduled");
        if !pods.iter().all(|pod| has_labels(pod, &template["metadata"]["labels"])) {
            return Err(format!("{key} has a pod of an old template"));
        }
    }
    let status = &value["status"];
    let count = |field: &str| status[field].as_u64().unwrap_or(0);
    let is_right = status["observedGeneration"] == value["metadata"]["generation"]
        && counts.iter().all(|field| count(field) == pods.len() as u64)
        && count("numberMisscheduled") + count("numberUnavailable") == 0;
    if is_right { Ok(()) } else { Err(format!("{key} runs on {found:?}, but reports {status}")) }
}

/// Checks that a CronJob lists exactly its active Jobs, and has pruned the finished ones.
fn check_jobs(view: &View, cron_job: &Object) -> Result<(), String> {
    let key = &cron_job.key;
    let value = cron_job.value();
    let jobs = dependents(view, "jobs.batch", cron_job);
    let results: Vec<_> = jobs.iter().filter_map(|job| job_result(job)).collect();
    for (result, limit) in &results {
        let count = results.iter().filter(|(other, _)| other == result).count();
        if Some(count as u64) > value["spec"][limit].as_u64() {
            return Err(format!("{key} keeps {count} Jobs, which exceeds its {limit}"));
        }
    }

    let unfinished = jobs.iter().filter(|job| job_result(job).is_none());
    let active: BTreeSet<&str> = unfinished.map(|job| &*job.key.name).collect();
    let listed: BTreeSet<&str> =
        items(&value, "/status/active").iter().map(|job| text(job, "/name")).collect();
    if listed != active {
        return Err(format!("{key} lists {listed:?} as active, and has {active:?}"));
    }
    Ok(())
}

/// Checks that a Deployment has pruned its history, and no longer reports a stuck rollout.
fn check_rollout(view: &View, deployment: &Object) -> Result<(), String> {
    let key = &deployment.key;
    let value = deployment.value();
    let old_sets = dependents(view, "replicasets.apps", deployment).len().saturating_sub(1);
    if Some(old_sets as u64) > value["spec"]["revisionHistoryLimit"].as_u64() {
        return Err(format!("{key} keeps {old_sets} old ReplicaSets"));
    }
    if !is_true(&value, "Available") || !is_true(&value, "Progressing") {
        return Err(format!("{key} still reports a problem: {}", value["status"]));
    }
    Ok(())
}

/// Checks that a pod which has not ended has the resources of its present spec.
fn check_resize(pod: &Object) -> Result<(), String> {
    let value = pod.value();
    let status = &value["status"];
    let limit = "/resources/limits/memory";
    let is_done = status["observedGeneration"] == value["metadata"]["generation"]
        && !pod.mentions(&["status", "conditions"], "PodResize")
        && text(&status["containerStatuses"][0], limit)
            == text(&value["spec"]["containers"][0], limit);
    if is_done || has_ended(pod) { Ok(()) } else { Err(format!("{} is not resized", pod.key)) }
}

/// Checks that a pod which has not ended runs its sidecars, and the images of its present spec.
fn check_containers(pod: &Object) -> Result<(), String> {
    if has_ended(pod) {
        return Ok(());
    }
    let value = pod.value();
    let inits = items(&value, "/spec/initContainers").iter();
    let sidecars = inits.filter(|init| init["restartPolicy"] == "Always");
    for container in sidecars.chain(items(&value, "/spec/containers")) {
        let lists = ["/status/initContainerStatuses", "/status/containerStatuses"];
        let runs = lists.into_iter().flat_map(|list| items(&value, list)).any(|status| {
            status["name"] == container["name"]
                && status["image"] == container["image"]
                && status["state"]["running"].is_object()
        });
        if !runs {
            return Err(format!("{} does not run {container}", pod.key));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::invariants::api_example::{LogBuilder, named};
    use serde_json::json;

    #[test]
    fn an_object_without_its_outcome_has_not_converged() {
        let fields = json!({
            "spec": {"revisionHistoryLimit": 0, "containers": [{"name": "c"}]},
            "status": {"numberReady": 1, "active": [{"name": "lost"}]},
        });
        for (resource, namespace, expected) in [
            ("daemonsets.apps", daemon_sets::NAMESPACE, "but reports"),
            ("cronjobs.batch", cron_jobs::NAMESPACE, "as active"),
            ("deployments.apps", stuck_rollouts::NAMESPACE, "still reports a problem"),
            ("pods", containers::NAMESPACE, "does not run"),
        ] {
            let log =
                LogBuilder::default().put("a", resource, named(namespace, "x", fields.clone()));
            let result = check_outcomes(&log.build().members.reference.at(u64::MAX));
            assert!(result.is_err_and(|error| error.contains(expected)), "{resource}");
        }
    }
}
