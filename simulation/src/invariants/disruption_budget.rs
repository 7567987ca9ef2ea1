//! A granted eviction leaves as many healthy pods as the PodDisruptionBudget requires.
//!
//! The check counts the pods that were healthy in the eviction's view, minus all evicted pods;
//! other failures since then are ignored. The command that consumes the budget must also delete the
//! pod.
use crate::evidence::Evidence;
use crate::evidence::commands::AppliedCommand;
use crate::evidence::counterexample::{Counterexample, WithOnset as _};
use api::selector::LabelSelector;
use model::object::Object;
use model::watch_event::{EventType, WatchEvent};
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};

const BUDGETS: &str = "poddisruptionbudgets.policy";

pub(super) fn check(evidence: &Evidence) -> Result<(), Counterexample> {
    let mut evicted: BTreeSet<u128> = BTreeSet::new();
    for command in &evidence.commands {
        for event in command.changes.iter().filter(|event| &*event.object.key.resource == BUDGETS) {
            for name in granted(event) {
                let pod = command.changes.iter().find(|change| {
                    let key = &change.object.key;
                    (&*key.resource, &key.namespace, &*key.name)
                        == ("pods", &event.object.key.namespace, name.as_str())
                });
                let Some(pod) = pod.filter(|pod| {
                    pod.event_type == EventType::Deleted || pod.object.facet.deleting.is_some()
                }) else {
                    let key = &event.object.key;
                    let revision = event.revision;
                    return Err(format!(
                        "{key} is consumed at revision {revision} for {name}, which is not deleted"
                    ))
                    .at_revision(revision);
                };
                evicted.insert(pod.object.uid.0);
                check_healthy_pods(command, event, &evicted).at_revision(event.revision)?;
            }
        }
    }
    Ok(())
}

/// Returns the pods that this event adds to `status.disruptedPods`.
fn granted(event: &WatchEvent) -> Vec<String> {
    let noted = |object: &Object| -> BTreeMap<String, Value> {
        let value = object.value();
        let noted = value["status"]["disruptedPods"].as_object().cloned().unwrap_or_default();
        noted.into_iter().collect()
    };
    let before = event.before.as_deref().map(noted).unwrap_or_default();
    noted(&event.object)
        .into_iter()
        .filter(|(name, when)| before.get(name) != Some(when))
        .map(|(name, _)| name)
        .collect()
}

fn check_healthy_pods(
    command: &AppliedCommand,
    event: &WatchEvent,
    evicted: &BTreeSet<u128>,
) -> Result<(), String> {
    let budget = event.object.value();
    let Ok(labels) = LabelSelector::of(&budget["spec"]["selector"]) else { return Ok(()) };
    let namespace = &event.object.key.namespace;
    let healthy = |pod: &&std::sync::Arc<Object>| {
        labels.matches(&pod.facet)
            && pod.facet.deleting.is_none()
            && ready(pod)
            && !evicted.contains(&pod.uid.0)
    };
    let left = command.read.list("pods", Some(namespace)).filter(healthy).count();
    let wanted = wanted(&budget["spec"], budget["status"]["expectedPods"].as_u64().unwrap_or(0));
    if left as u64 >= wanted {
        return Ok(());
    }
    let key = &event.object.key;
    let revision = event.revision;
    Err(format!(
        "an eviction at revision {revision} leaves {left} healthy pods, but {key} requires {wanted}"
    ))
}

/// Returns how many of `expected` pods must stay healthy. Percentages are rounded up.
fn wanted(spec: &Value, expected: u64) -> u64 {
    let of = |value: &Value| match value.as_str() {
        Some(share) => {
            (expected * share.trim_end_matches('%').parse::<u64>().unwrap_or(0)).div_ceil(100)
        }
        None => value.as_u64().unwrap_or(0),
    };
    let may_miss = |value: &Value| expected.saturating_sub(of(value));
    if spec["maxUnavailable"].is_null() {
        of(&spec["minAvailable"])
    } else {
        may_miss(&spec["maxUnavailable"])
    }
}

fn ready(pod: &Object) -> bool {
    let value = pod.value();
    let mut conditions = value["status"]["conditions"].as_array().into_iter().flatten();
    conditions.any(|one| one["type"] == "Ready" && one["status"] == "True")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::invariants::api_example::{LogBuilder, pod};
    use serde_json::json;

    fn healthy_pod(name: &str) -> Value {
        let mut pod = pod(name, "n1", 1);
        pod["metadata"]["labels"] = json!({"app": "a"});
        pod["status"] =
            json!({"phase": "Running", "conditions": [{"type": "Ready", "status": "True"}]});
        pod
    }

    fn ending(name: &str) -> Value {
        let mut pod = healthy_pod(name);
        pod["metadata"]["deletionTimestamp"] = "2026-01-01T00:00:00Z".into();
        pod
    }

    fn budget(noted: &[&str]) -> Value {
        let noted: serde_json::Map<String, Value> =
            noted.iter().map(|name| ((*name).to_owned(), "2026-01-01T00:00:00Z".into())).collect();
        json!({
            "apiVersion": "policy/v1", "kind": "PodDisruptionBudget",
            "metadata": {"namespace": "d", "name": "b"},
            "spec": {"minAvailable": 2, "selector": {"matchLabels": {"app": "a"}}},
            "status": {"desiredHealthy": 2, "disruptedPods": noted},
        })
    }

    #[test]
    fn violations_are_found() {
        let pods = |names: &[&str]| {
            let put =
                |builder: LogBuilder, name: &&str| builder.put("n", "pods", healthy_pod(name));
            names.iter().fold(LogBuilder::default(), put).put("d", BUDGETS, budget(&[]))
        };
        let evict = |builder: LogBuilder, behind, name: &str, noted: &[&str]| {
            builder.put_all("c", behind, vec![("pods", ending(name)), (BUDGETS, budget(noted))])
        };
        let one = || evict(pods(&["p", "q", "r"]), 0, "p", &["p"]);
        assert_eq!(check(&one().build()), Ok(()));
        let few = evict(pods(&["p", "q"]), 0, "p", &["p"]).build();
        assert!(
            check(&few)
                .is_err_and(|found| found.text_at_revision(5).contains("leaves 1 healthy pods"))
        );
        let raced = evict(one(), 2, "q", &["p", "q"]).build();
        assert!(
            check(&raced)
                .is_err_and(|found| found.text_at_revision(8).contains("leaves 1 healthy pods")),
            "the evictions raced"
        );
        let apart = pods(&["p", "q", "r"])
            .put("c", BUDGETS, budget(&["p"]))
            .put("c", "pods", ending("p"))
            .build();
        assert!(
            check(&apart).is_err_and(|found| found.text_at_revision(5).contains("is not deleted"))
        );
        let lost = pods(&["p", "q", "r"]).delete("n", "pods", "d", "r");
        assert_eq!(
            check(&evict(lost.clone(), 1, "p", &["p"]).build()),
            Ok(()),
            "the pod was deleted after the read"
        );
        assert!(
            check(&evict(lost, 0, "p", &["p"]).build()).is_err(),
            "the pod was deleted before the read"
        );
    }

    #[test]
    fn percentages_are_rounded_up() {
        let spec = |member: &str, value: Value| json!({member: value});
        assert_eq!(wanted(&spec("minAvailable", json!("50%")), 3), 2);
        assert_eq!(wanted(&spec("minAvailable", json!(2)), 9), 2);
        assert_eq!(wanted(&spec("maxUnavailable", json!("40%")), 4), 2);
        assert_eq!(wanted(&spec("maxUnavailable", json!(5)), 4), 0);
    }
}
