//! Garbage collection is safe and complete.
//!
//! - No object with a live owner is collected.
//! - The namespace controller removes only namespaces that it saw empty, and no other actor removes
//!   a namespace that has a finalizer.
//! - After convergence, no object remains whose namespace or whose owners were all deleted.
use crate::evidence::Evidence;
use crate::evidence::commands::AppliedCommand;
use model::object::Object;
use model::watch_event::EventType;
use std::collections::{BTreeMap, BTreeSet};

const COLLECTOR: &str = "system:controller:garbage";
const NAMESPACE_CONTROLLER: &str = "system:controller:namespace";

pub(super) fn check(evidence: &Evidence) -> Result<(), String> {
    let mut living: BTreeMap<u128, bool> = BTreeMap::new();
    for command in &evidence.commands {
        for event in &command.changes {
            let object = &event.object;
            let ending = object.facet.deleting.is_some();
            let begins = event.event_type == EventType::Deleted || ending;
            let was = event.before.as_ref().is_some_and(|before| before.facet.deleting.is_some());
            let owner = |object: &Object| {
                let lives = |uid: u128| living.get(&uid).is_some_and(|ending| !ending);
                object
                    .facet
                    .owners
                    .iter()
                    .find(|owner| lives(owner.uid))
                    .map(|owner| owner.name.to_string())
            };
            if &*command.actor == COLLECTOR
                && begins
                && !was
                && let Some(owner) = event.before.as_deref().and_then(owner)
            {
                return Err(format!("{} is collected while its owner {owner} exists", object.key));
            }
            if event.event_type == EventType::Deleted && &*object.key.resource == "namespaces" {
                check_namespace_removal(command, object)?;
            }
            if event.event_type == EventType::Deleted {
                living.remove(&object.uid.0);
            } else {
                living.insert(object.uid.0, ending);
            }
        }
    }
    evidence
        .convergence_error
        .is_some()
        .then_some(())
        .map_or_else(|| check_final_state(evidence), Ok)
}

/// Checks the removal of a namespace.
fn check_namespace_removal(command: &AppliedCommand, namespace: &Object) -> Result<(), String> {
    let name = &namespace.key.name;
    if &*command.actor == NAMESPACE_CONTROLLER {
        let full =
            command.read.resources().find(|resource| command.read.count(resource, Some(name)) > 0);
        return full.map_or(Ok(()), |resource| {
            Err(format!("namespace {name} is removed with {resource} in it"))
        });
    }
    let blocked =
        namespace.value()["spec"]["finalizers"].as_array().is_some_and(|all| !all.is_empty());
    if blocked {
        Err(format!("{} removes namespace {name}, which has a finalizer", command.actor))
    } else {
        Ok(())
    }
}

/// Checks the final state for garbage.
fn check_final_state(evidence: &Evidence) -> Result<(), String> {
    let view = evidence.members.reference.at(u64::MAX);
    let uids: BTreeSet<u128> = view.all().map(|object| object.uid.0).collect();
    for object in view.all() {
        if !object.facet.owners.is_empty()
            && !object.facet.owners.iter().any(|owner| uids.contains(&owner.uid))
        {
            return Err(format!("{} remains, but its owners were deleted", object.key));
        }
        let namespace = &object.key.namespace;
        if !namespace.is_empty() && view.get("namespaces", "", namespace).is_none() {
            return Err(format!("{} remains, but its namespace was deleted", object.key));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::invariants::api_example::{LogBuilder, owner, pod, uid};
    use serde_json::json;

    #[test]
    fn violations_are_found() {
        let namespace = json!({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": "d"}});
        let builder = || {
            let owning = json!({
                "apiVersion": "v1", "kind": "ConfigMap",
                "metadata": {"namespace": "d", "name": "o"},
            });
            LogBuilder::default().put("a", "namespaces", namespace.clone()).put(
                "a",
                "configmaps",
                owning,
            )
        };
        let uid = uid(&builder().build(), "configmaps", "d", "o");
        let owned = || {
            let mut pod = pod("p", "", 1);
            pod["metadata"]["ownerReferences"] = owner("ConfigMap", "o", &uid);
            builder().put("a", "pods", pod)
        };
        assert_eq!(check(&owned().build()), Ok(()));
        let collected = owned().delete(COLLECTOR, "pods", "d", "p").build();
        assert!(check(&collected).is_err_and(|found| found.contains("while its owner o exists")));
        let orphaned = owned().delete("a", "configmaps", "d", "o").build();
        assert!(check(&orphaned).is_err_and(|found| found.contains("its owners were deleted")));
        let early = builder().delete(NAMESPACE_CONTROLLER, "namespaces", "", "d").build();
        assert!(check(&early).is_err_and(|found| found.contains("with configmaps in it")));
        let blocked = json!({
            "apiVersion": "v1", "kind": "Namespace",
            "metadata": {"name": "h"},
            "spec": {"finalizers": ["kubernetes"]},
        });
        let forced =
            builder().put("a", "namespaces", blocked).delete("a", "namespaces", "", "h").build();
        assert!(check(&forced).is_err_and(|found| found.contains("which has a finalizer")));
        let lost = builder().delete("a", "namespaces", "", "d").build();
        assert!(check(&lost).is_err_and(|found| found.contains("its namespace was deleted")));
    }
}
