//! A rollout does not go on before it may.
//!
//! - A paused Deployment creates no ReplicaSet. With the strategy `Recreate`, it creates one only
//!   when all pods of its other sets have ended.
//! - A ReplicaSet counts a pod as available only after it has been ready for `minReadySeconds`.
use crate::evidence::Evidence;
use crate::evidence::counterexample::{Counterexample, earliest};
use crate::evidence::pods::{dependents, has_ended, owner_of};
use crate::workloads::stuck_rollouts::NAMESPACE;
use api::kinds::conditions;
use model::watch_event::{EventType, WatchEvent};
use store::view::View;

const SETS: &str = "replicasets.apps";

pub(super) fn check(evidence: &Evidence) -> Result<(), Counterexample> {
    let new_sets = evidence
        .check_changes_by("deployment", |command, event| check_new_set(&command.read, event));
    let counts = evidence.check_changes_by("replica_set", |command, event| {
        check_available(evidence, &command.read, event)
    });
    earliest(&evidence.members, [new_sets, counts])
}

fn check_new_set(view: &View, event: &WatchEvent) -> Result<(), String> {
    let key = &event.object.key;
    if &*key.resource != SETS || event.event_type != EventType::Added {
        return Ok(());
    }
    let Some(deployment) = owner_of(view, "deployments.apps", &event.object) else { return Ok(()) };
    let spec = deployment.value_at(&["spec"]);
    if spec["paused"] == true {
        return Err(format!("{key} is created while its Deployment is paused"));
    }
    let sets = dependents(view, SETS, deployment);
    let mut old_pods = sets.into_iter().flat_map(|set| dependents(view, "pods", set));
    if spec["strategy"]["type"] == "Recreate" && !old_pods.all(has_ended) {
        return Err(format!("{key} is created while old pods run"));
    }
    Ok(())
}

/// Checks a status in the only namespace whose ReplicaSets have `minReadySeconds`.
fn check_available(evidence: &Evidence, view: &View, event: &WatchEvent) -> Result<(), String> {
    let set = &event.object;
    if &*set.key.resource != SETS || &*set.key.namespace != NAMESPACE {
        return Ok(());
    }
    let seconds = set.value_at(&["spec", "minReadySeconds"]).as_u64().unwrap_or(0);
    let mut available = 0;
    for pod in view.list("pods", Some(NAMESPACE)) {
        // The same command may adopt an orphan.
        if pod.facet.controller().is_none_or(|owner| owner.uid == set.uid.0)
            && let Some(ready) = conditions::find(&pod.value(), "Ready")
            && ready["status"] == "True"
            && (seconds == 0 || !evidence.is_early(event, &ready["lastTransitionTime"], seconds))
        {
            available += 1;
        }
    }
    let counted = set.value_at(&["status", "availableReplicas"]).as_u64().unwrap_or(0);
    if counted > available {
        return Err(format!("{} counts {counted} available pods, and has {available}", set.key));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::invariants::api_example::{LogBuilder, named};
    use serde_json::json;

    #[test]
    fn a_paused_deployment_must_create_no_set() {
        for is_paused in [false, true] {
            let deployment = named("d", "web", json!({"spec": {"paused": is_paused}}));
            let log = LogBuilder::default().put("a", "deployments.apps", deployment);
            let set = log.owned_by("deployments.apps", "web", named("d", "set", json!({})));
            let log = log.put("system:controller:deployment", SETS, set);
            assert_eq!(check(&log.build()).is_err(), is_paused);
        }
    }

    #[test]
    fn a_pod_must_not_count_before_min_ready_seconds() {
        let since = "1970-01-01T00:00:01Z";
        let ready = json!({"type": "Ready", "status": "True", "lastTransitionTime": since});
        for seconds in [1, 5] {
            let pod = json!({"status": {"conditions": [ready]}});
            let set =
                json!({"spec": {"minReadySeconds": seconds}, "status": {"availableReplicas": 1}});
            let log = LogBuilder::default().put("a", "pods", named(NAMESPACE, "pod", pod)).put(
                "system:controller:replica_set",
                SETS,
                named(NAMESPACE, "set", set),
            );
            assert_eq!(check(&log.build()).is_ok(), seconds == 1);
        }
    }
}
