//! The controller of a finalizer gets to see the end of its object.
//!
//! - A client's delete only marks an object that has a finalizer, however late that was added.
//! - When a node has stopped a deleted pod that a finalizer keeps, the pod has a final phase. The
//!   Job controller, for example, waits for that phase (KEP-3329).
use crate::evidence::Evidence;
use crate::evidence::counterexample::{Counterexample, WithOnset as _};
use crate::harness::api_client::DEFAULT_USER;
use model::object::Object;
use model::watch_event::{EventType, WatchEvent};

pub(super) fn check(evidence: &Evidence) -> Result<(), Counterexample> {
    for command in &evidence.commands {
        for event in &command.changes {
            check_change(&command.actor, event).at_revision(event.revision)?;
        }
    }
    Ok(())
}

fn check_change(actor: &str, event: &WatchEvent) -> Result<(), String> {
    let Some(before) = event.before.as_deref().filter(|before| before.facet.finalizers) else {
        return Ok(());
    };
    let key = &before.key;
    if event.event_type == EventType::Deleted {
        if actor == DEFAULT_USER && before.facet.deleting.is_none() && has_own_finalizer(before) {
            return Err(format!("{key} is removed in spite of its finalizer"));
        }
        return Ok(());
    }

    let is_stopped =
        actor.starts_with("system:node:") && has_no_grace(&event.object) && !has_no_grace(before);
    match event.object.facet.field("status.phase") {
        Some(phase @ ("Pending" | "Running")) if is_stopped => {
            Err(format!("{key} stays {phase}, although its node has removed it"))
        }
        _ => Ok(()),
    }
}

/// Whether the object has a finalizer that the policy of a delete cannot replace.
fn has_own_finalizer(object: &Object) -> bool {
    let finalizers = object.value_at(&["metadata", "finalizers"]);
    let mut names = finalizers.as_array().into_iter().flatten();
    names.any(|name| name != "orphan" && name != "foregroundDeletion")
}

/// Whether only finalizers keep a deleted pod.
fn has_no_grace(pod: &Object) -> bool {
    pod.value_at(&["metadata", "deletionGracePeriodSeconds"]) == 0
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::invariants::api_example::{LogBuilder, pod};
    use serde_json::json;

    #[test]
    fn violations_are_found() {
        let mut pod = pod("p", "n1", 1);
        pod["metadata"]["finalizers"] = json!(["example.com/wait"]);
        let created = LogBuilder::default().put("a", "pods", pod.clone());
        let removed = created.clone().delete(DEFAULT_USER, "pods", "d", "p").build();
        assert!(check(&removed).is_err_and(|found| found.text_at_revision(2).contains("in spite")));

        pod["metadata"]["deletionGracePeriodSeconds"] = 0.into();
        let stopped = created.clone().put("system:node:n1", "pods", pod.clone()).build();
        assert!(check(&stopped).is_err_and(|found| found.text_at_revision(2).contains("Pending")));
        pod["status"]["phase"] = "Failed".into();
        assert_eq!(check(&created.put("system:node:n1", "pods", pod).build()), Ok(()));
    }
}
