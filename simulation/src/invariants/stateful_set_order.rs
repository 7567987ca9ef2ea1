//! A StatefulSet with `podManagementPolicy: OrderedReady` creates a pod only when all lower
//! ordinals are ready, and deletes one only while no other is terminating. Each decision is checked
//! against the view that it read.
use crate::evidence::Evidence;
use crate::evidence::counterexample::{Counterexample, WithOnset as _};
use model::object::Object;
use model::watch_event::{EventType, WatchEvent};
use serde_json::Value;
use store::view::View;

const ACTOR: &str = "system:controller:stateful_set";
const SETS: &str = "statefulsets.apps";

pub(super) fn check(evidence: &Evidence) -> Result<(), Counterexample> {
    for command in evidence.commands.iter().filter(|command| &*command.actor == ACTOR) {
        for event in command.changes.iter().filter(|event| &*event.object.key.resource == "pods") {
            check_event(&command.read, event).at_revision(event.revision)?;
        }
    }
    Ok(())
}

fn check_event(view: &View, event: &WatchEvent) -> Result<(), String> {
    let pod = event.before.as_ref().unwrap_or(&event.object);
    let Some(owner) = pod.facet.controller() else { return Ok(()) };
    let namespace = &*pod.key.namespace;
    let set = view
        .get(SETS, namespace, &owner.name)
        .filter(|set| set.uid.0 == owner.uid)
        .map(|set| set.value());
    let Some(set) = set.filter(|set| set["spec"]["podManagementPolicy"] != "Parallel") else {
        return Ok(());
    };
    let key = &pod.key;
    let revision = event.revision;
    if event.event_type == EventType::Added {
        let start = set["spec"]["ordinals"]["start"].as_u64().unwrap_or(0);
        let ordinal =
            pod.key.name.rsplit('-').next().and_then(|digits| digits.parse().ok()).unwrap_or(0);
        let ready = |at: &u64| {
            view.get("pods", namespace, &format!("{}-{at}", owner.name))
                .is_some_and(|pod| ready(pod))
        };
        return match (start..ordinal).find(|at| !ready(at)) {
            Some(at) => Err(format!(
                "{key} is created at revision {revision}, but {}-{at} is not ready",
                owner.name
            )),
            None => Ok(()),
        };
    }
    let begins = (event.event_type == EventType::Deleted || event.object.facet.deleting.is_some())
        && pod.facet.deleting.is_none();
    let finished = matches!(pod.facet.field("status.phase"), Some("Succeeded" | "Failed"));
    if !begins || finished {
        return Ok(());
    }
    let ending = |other: &&Object| {
        other.facet.deleting.is_some()
            && other.facet.controller().is_some_and(|controller| controller.uid == owner.uid)
    };
    match view.list("pods", Some(namespace)).map(|other| &**other).find(ending) {
        Some(other) => Err(format!(
            "{key} is deleted at revision {revision}, but {} is still terminating",
            other.key
        )),
        None => Ok(()),
    }
}

fn ready(pod: &Object) -> bool {
    let value = pod.value();
    let is = |one: &Value| one["type"] == "Ready" && one["status"] == "True";
    pod.facet.deleting.is_none()
        && value["status"]["conditions"].as_array().into_iter().flatten().any(is)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::invariants::api_example::{LogBuilder, owner, pod, uid};
    use serde_json::json;

    fn builder(policy: &str) -> (LogBuilder, String) {
        let set = json!({
            "apiVersion": "apps/v1", "kind": "StatefulSet",
            "metadata": {"namespace": "d", "name": "db"},
            "spec": {"replicas": 3, "podManagementPolicy": policy},
        });
        let builder = LogBuilder::default().put("a", SETS, set);
        let uid = uid(&builder.clone().build(), SETS, "d", "db");
        (builder, uid)
    }

    fn one(name: &str, uid: &str, ready: &str, ending: bool) -> Value {
        let mut pod = pod(name, "n", 1);
        pod["metadata"]["ownerReferences"] = owner("StatefulSet", "db", uid);
        pod["status"]["conditions"] = json!([{"type": "Ready", "status": ready}]);
        if ending {
            pod["metadata"]["deletionTimestamp"] = "2026-01-01T00:00:00Z".into();
        }
        pod
    }

    #[test]
    fn violations_are_found() {
        for (policy, breaks) in [("OrderedReady", true), ("Parallel", false)] {
            let (begun, uid) = builder(policy);
            let put = |builder: LogBuilder, name: &str, ready: &str, ending: bool| {
                builder.put(ACTOR, "pods", one(name, &uid, ready, ending))
            };
            let two =
                |ready: &str| put(put(begun.clone(), "db-0", ready, false), "db-1", "True", false);
            assert_eq!(check(&two("True").build()), Ok(()));
            let found = check(&two("False").build());
            assert_eq!(
                found.is_err_and(|found| found.text_at_revision(3).contains("db-0 is not ready")),
                breaks,
                "{policy}"
            );
            let ending = put(two("True"), "db-1", "True", true);
            assert_eq!(check(&ending.clone().build()), Ok(()));
            let found = check(&put(ending, "db-0", "True", true).build());
            assert_eq!(
                found
                    .is_err_and(|found| found.text_at_revision(5).contains("is still terminating")),
                breaks,
                "{policy}"
            );
        }
    }
}
