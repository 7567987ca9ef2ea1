//! Convergence checks that need only a view: nodes are ready, and workloads have their desired
//! pods.
use api::kinds::conditions;
use model::object::Object;
use model::object::uid::Uid;
use serde_json::Value;
use std::collections::BTreeSet;
use store::view::View;

/// Returns the objects that have not converged: tainted nodes, terminating namespaces, unready
/// workloads and pods.
pub(crate) fn unconverged(view: &View) -> BTreeSet<Uid> {
    view.all().filter(|object| is_unconverged(view, object)).map(|object| object.uid).collect()
}

/// Applies the check of the object's kind.
fn is_unconverged(view: &View, object: &Object) -> bool {
    match &*object.key.resource {
        "nodes" => !ready(object),
        "namespaces" => object.facet.deleting.is_some(),
        "deployments.apps" => {
            check_deployment(&object.value()).and(check_newest_set(view, object)).is_err()
        }
        "replicasets.apps" => check_replica_set(&object.value()).is_err(),
        "jobs.batch" => check_job(&object.value()).is_err(),
        "statefulsets.apps" => check_stateful_set(view, object).is_err(),
        "persistentvolumes" => awaits_reclaim(object),
        "pods" => is_unconverged_pod(object),
        _ => in_deleted_namespace(view, object),
    }
}

/// Returns whether a pod has neither terminated, nor runs and is ready.
fn is_unconverged_pod(pod: &Object) -> bool {
    if is_terminated(pod) {
        return false;
    }
    let value = pod.value();
    let mut conditions = value["status"]["conditions"].as_array().into_iter().flatten();
    let ready =
        conditions.any(|condition| condition["type"] == "Ready" && condition["status"] == "True");
    !ready || pod.facet.deleting.is_some() || value["status"]["phase"] != "Running"
}

/// Returns whether a volume has been released, and its policy is to delete or recycle it.
pub(crate) fn awaits_reclaim(volume: &Object) -> bool {
    let volume = volume.value();
    matches!(volume["status"]["phase"].as_str(), Some("Released" | "Failed"))
        && volume["spec"]["persistentVolumeReclaimPolicy"] != "Retain"
}

/// Returns whether the object's namespace was deleted.
pub(crate) fn in_deleted_namespace(view: &View, object: &Object) -> bool {
    !object.key.namespace.is_empty() && view.get("namespaces", "", &object.key.namespace).is_none()
}

/// Returns whether a node is ready and has no taints.
pub(crate) fn ready(node: &Object) -> bool {
    let value = node.value();
    let mut conditions = value["status"]["conditions"].as_array().into_iter().flatten();
    conditions.any(|condition| condition["type"] == "Ready" && condition["status"] == "True")
        && value["spec"]["taints"].as_array().is_none_or(Vec::is_empty)
}

/// Checks that a Deployment's rollout is complete.
pub(crate) fn check_deployment(deployment: &Value) -> Result<(), String> {
    let meta = &deployment["metadata"];
    let spec = &deployment["spec"];
    let status = &deployment["status"];
    let wanted = spec["replicas"].as_u64().unwrap_or(1);
    let is = |field: &str| status[field].as_u64().unwrap_or(0);
    let all = ["replicas", "updatedReplicas", "readyReplicas", "availableReplicas"];
    let current =
        status["observedGeneration"] == meta["generation"] && meta["deletionTimestamp"].is_null();
    let is_failing =
        is("unavailableReplicas") > 0 || conditions::find(deployment, "ReplicaFailure").is_some();
    if current && all.iter().all(|field| is(field) == wanted) && !is_failing {
        return Ok(());
    }
    Err(format!("deployment {}/{} wants {wanted}: {status}", meta["namespace"], meta["name"]))
}

/// Checks that a Deployment's newest ReplicaSet has its template. Without replicas, the status is
/// complete even while a webhook refuses that ReplicaSet.
pub(crate) fn check_newest_set(view: &View, deployment: &Object) -> Result<(), String> {
    let is_paused = deployment.value_at(&["spec", "paused"]) == true;
    let wanted = template_version(deployment.value());
    if is_paused
        || view.list_by_owner(deployment.uid).any(|set| template_version(set.value()) == wanted)
    {
        return Ok(());
    }
    Err(format!("{} has no ReplicaSet with its template and revision", deployment.key))
}

/// Returns what a Deployment and its newest ReplicaSet have in common: the revision, and the
/// template's labels, annotations and spec. Only the ReplicaSet has the label with the hash.
fn template_version(mut object: Value) -> (Value, [Value; 2], Value) {
    let revision = object["metadata"]["annotations"]["deployment.kubernetes.io/revision"].take();
    let template = &mut object["spec"]["template"];
    if let Some(labels) = template["metadata"]["labels"].as_object_mut() {
        labels.remove("pod-template-hash");
    }
    let metadata = ["labels", "annotations"].map(|field| template["metadata"][field].take());
    (revision, metadata, template["spec"].take())
}

/// Checks that a ReplicaSet's status is up to date, and that all desired replicas are available.
pub(crate) fn check_replica_set(set: &Value) -> Result<(), String> {
    let wanted = set["spec"]["replicas"].as_u64().unwrap_or(1);
    let is = |field: &str| set["status"][field].as_u64().unwrap_or(0);
    let all = ["replicas", "readyReplicas", "availableReplicas"];
    let current = set["status"]["observedGeneration"] == set["metadata"]["generation"];
    if current && all.iter().all(|field| is(field) == wanted) {
        return Ok(());
    }
    Err(format!(
        "replica set {}/{} wants {wanted}: {}",
        set["metadata"]["namespace"], set["metadata"]["name"], set["status"]
    ))
}

/// Checks that a ReplicaSet really has its pods. Its status can be outdated, if its controller
/// waits to repeat a failed write.
pub(crate) fn check_pod_count(view: &View, set: &Object) -> Result<(), String> {
    let pods = view.list_by_owner(set.uid).filter(|pod| !is_terminated(pod)).count() as u64;
    if pods < set.value_at(&["spec", "replicas"]).as_u64().unwrap_or(1) {
        return Err(format!("{} has only {pods} pods", set.key));
    }
    Ok(())
}

/// Returns whether a pod has terminated, has released its address, and has no finalizer. With
/// `restartPolicy: Always`, only an eviction, a shutdown, or a change of its node's labels or
/// taints may have ended it.
pub(crate) fn is_terminated(pod: &Object) -> bool {
    let is_terminated = matches!(pod.facet.field("status.phase"), Some("Succeeded" | "Failed"));
    let is_ended_by_node = || {
        let reason = pod.value_at(&["status", "reason"]);
        matches!(
            reason.as_str(),
            Some("Evicted" | "Terminated" | "NodeShutdown" | "NodeAffinity" | "TaintToleration")
        )
    };
    let works_on = is_terminated
        && pod.facet.field("spec.restartPolicy") == Some("Always")
        && !is_ended_by_node();
    let left = pod.facet.field("status.podIP").is_none();
    is_terminated && left && !works_on && pod.facet.deleting.is_none() && !pod.facet.finalizers
}

/// Checks that a Job is finished, is suspended, or has all its desired pods running.
pub(crate) fn check_job(job: &Value) -> Result<(), String> {
    let meta = &job["metadata"];
    let spec = &job["spec"];
    let status = &job["status"];
    let is = |field: &str| status[field].as_u64().unwrap_or(0);
    let holds = |kind: &str| {
        let mut conditions = status["conditions"].as_array().into_iter().flatten();
        conditions.any(|condition| condition["type"] == kind && condition["status"] == "True")
    };
    let parallelism = spec["parallelism"].as_u64().unwrap_or(1);
    let wanted = match spec["completions"].as_u64() {
        Some(completions) => completions.saturating_sub(is("succeeded")).min(parallelism),
        None if is("succeeded") > 0 => is("active"),
        None => parallelism,
    };
    let settled = if holds("Complete") || holds("Failed") {
        spec["ttlSecondsAfterFinished"].is_null() && is("active") == 0
    } else if spec["suspend"] == true {
        holds("Suspended") && is("active") == 0
    } else {
        is("active") == wanted && is("ready") == wanted && spec["activeDeadlineSeconds"].is_null()
    };
    match settled && is("terminating") == 0 && meta["deletionTimestamp"].is_null() {
        true => Ok(()),
        false => Err(format!(
            "job {}/{} wants {wanted}: {spec} {status}",
            meta["namespace"], meta["name"]
        )),
    }
}

/// Checks that all pods of a StatefulSet are ready and have the revision that its update strategy
/// requires.
pub(crate) fn check_stateful_set(view: &View, set: &Object) -> Result<(), String> {
    let value = set.value();
    let spec = &value["spec"];
    let status = &value["status"];
    let wanted = spec["replicas"].as_u64().unwrap_or(1);
    let start = spec["ordinals"]["start"].as_u64().unwrap_or(0);
    let differs =
        |error: &str| Err(format!("{} wants {wanted} from {start} on, {error}: {status}", set.key));
    let is = |field: &str| status[field].as_u64().unwrap_or(0);
    let current = status["observedGeneration"] == value["metadata"]["generation"]
        && set.facet.deleting.is_none();
    if !current
        || !["replicas", "readyReplicas", "availableReplicas"]
            .iter()
            .all(|field| is(field) == wanted)
    {
        return differs("but its status differs");
    }
    let rolls = spec["updateStrategy"]["type"] != "OnDelete";
    let partition = spec["updateStrategy"]["rollingUpdate"]["partition"].as_u64().unwrap_or(0);
    if rolls && partition == 0 && status["currentRevision"] != status["updateRevision"] {
        return differs("but its rolling update is not complete");
    }
    for ordinal in start..start + wanted {
        let name = format!("{}-{ordinal}", set.key.name);
        let pod = view.get("pods", &set.key.namespace, &name);
        let ours = |pod: &&std::sync::Arc<Object>| {
            pod.facet.controller().is_some_and(|owner| owner.uid == set.uid.0)
        };
        let Some(pod) = pod.filter(ours) else { return differs(&format!("{name} is missing")) };
        let updated =
            pod.facet.label("controller-revision-hash") == status["updateRevision"].as_str();
        if rolls && ordinal >= start + partition && !updated {
            return differs(&format!("{name} is not updated"));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::check_deployment;
    use serde_json::json;

    #[test]
    fn a_deployment_that_still_reports_a_failure_has_not_converged() {
        let mut deployment = json!({"spec": {"replicas": 0}, "status": {}});
        assert_eq!(check_deployment(&deployment), Ok(()));
        deployment["status"]["conditions"] = json!([{"type": "ReplicaFailure", "status": "True"}]);
        assert!(check_deployment(&deployment).is_err());
    }
}
