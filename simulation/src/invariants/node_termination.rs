//! A node evicts only the pods that use its disk or its memory up. A pod that its node ends, also
//! at a shutdown, is not ready and has the condition `DisruptionTarget`, so that Services drop it
//! and Jobs need not count it.
use crate::evidence::Evidence;
use crate::evidence::counterexample::{Counterexample, WithOnset as _};
use api::kinds::conditions::is_true;
use model::object::Object;
use serde_json::Value;

pub(super) fn check(evidence: &Evidence) -> Result<(), Counterexample> {
    for (pod, value) in ended_by_nodes(evidence) {
        let key = &pod.key;
        let message = &value["status"]["message"];
        if is_true(&value, "Ready") || !is_true(&value, "DisruptionTarget") {
            return Err(format!("{key} is ready or no DisruptionTarget, although: {message}"))
                .at_revision(pod.revision);
        }

        let uid = pod.uid.to_string();
        let program = value["spec"]["containers"][0]["command"][0].as_str();
        let is_hog = matches!(program, Some("fill" | "allocate"))
            || evidence.lives.iter().any(|life| life.is_hog && life.uid == uid);
        if value["status"]["reason"] == "Evicted" && !is_hog {
            return Err(format!("{key} was evicted, although it uses little: {message}"))
                .at_revision(pod.revision);
        }
    }
    Ok(())
}

/// Every reported version of a pod that a node has evicted under pressure, or stopped at a
/// shutdown.
pub(crate) fn ended_by_nodes(evidence: &Evidence) -> impl Iterator<Item = (&Object, Value)> {
    let reports = evidence.commands.iter().filter(|one| one.actor.starts_with("system:node:"));
    let objects = reports.flat_map(|command| &command.changes).map(|change| &*change.object);
    let pods = objects.filter(|object| &*object.key.resource == "pods");
    let is_ended = |pod: &&Object| {
        let says = |text| pod.mentions(&["status", "message"], text);
        says("The node was low") || says("imminent node shutdown")
    };
    pods.filter(is_ended).map(|pod| (pod, pod.value()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::invariants::api_example::{LogBuilder, pod};
    use serde_json::json;

    #[test]
    fn violations_are_found() {
        for (program, reason, condition, violation) in [
            ("fill", "Evicted", "DisruptionTarget", None),
            ("run", "Terminated", "DisruptionTarget", None),
            ("run", "Evicted", "DisruptionTarget", Some("uses little")),
            ("run", "Terminated", "Ready", Some("is ready")),
        ] {
            let mut ended = pod("a", "n1", 1);
            ended["spec"]["containers"][0]["command"] = json!([program]);
            ended["status"] = json!({
                "reason": reason, "message": "The node was low on resource: memory. ",
                "conditions": [{"type": condition, "status": "True"}],
            });
            let log = LogBuilder::default().put("system:node:n1", "pods", ended);
            match (check(&log.build()).map_err(|found| found.text_at_revision(1)), violation) {
                (Err(found), Some(expected)) => assert!(found.contains(expected), "{found}"),
                (result, expected) => assert_eq!(result.err().as_deref(), expected),
            }
        }
    }
}
