//! Garbage collection is safe and complete.
//!
//! - No object with a live owner is collected.
//! - The namespace controller removes only namespaces that it saw empty, and no other actor removes
//!   a namespace that has a finalizer.
//! - After convergence, no object remains whose namespace or whose owners were all deleted.
use crate::evidence::Evidence;
use crate::evidence::commands::AppliedCommand;
use crate::evidence::counterexample::{Counterexample, WithOnset as _, earliest};
use model::object::Object;
use model::object::key::Key;
use model::revision::Revision;
use model::watch_event::EventType;
use std::collections::{BTreeMap, BTreeSet};

const COLLECTOR: &str = "system:controller:garbage";
const NAMESPACE_CONTROLLER: &str = "system:controller:namespace";

pub(super) fn check(evidence: &Evidence) -> Result<(), Counterexample> {
    earliest(&evidence.members, [check_deletions(evidence), check_final_state(evidence)])
}

/// Checks that nothing is deleted too early.
fn check_deletions(evidence: &Evidence) -> Result<(), Counterexample> {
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
                return Err(format!("{} is collected while its owner {owner} exists", object.key))
                    .at_revision(event.revision);
            }
            if event.event_type == EventType::Deleted && &*object.key.resource == "namespaces" {
                check_namespace_removal(command, object).at_revision(event.revision)?;
            }
            if event.event_type == EventType::Deleted {
                living.remove(&object.uid.0);
            } else {
                living.insert(object.uid.0, ending);
            }
        }
    }
    Ok(())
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
fn check_final_state(evidence: &Evidence) -> Result<(), Counterexample> {
    if evidence.convergence_error.is_some() {
        return Ok(());
    }
    let view = evidence.members.reference.at(u64::MAX);
    let uids: BTreeSet<u128> = view.all().map(|object| object.uid.0).collect();
    let mut results = Vec::new();
    for object in view.all() {
        let owners = &object.facet.owners;
        if !owners.is_empty() && !owners.iter().any(|owner| uids.contains(&owner.uid)) {
            let text = format!("{} remains, but its owners were deleted", object.key);
            results.push(Err(text).at_revision(ownerless_since(evidence, object)));
        }
        let namespace = &object.key.namespace;
        if !namespace.is_empty() && view.get("namespaces", "", namespace).is_none() {
            let text = format!("{} remains, but its namespace was deleted", object.key);
            results.push(Err(text).at_revision(without_namespace_since(evidence, object)));
        }
    }
    earliest(&evidence.members, results)
}

/// Returns the revision that deleted the object's last owner, or gave it only deleted owners.
fn ownerless_since(evidence: &Evidence, object: &Object) -> Revision {
    let owners = &object.facet.owners;
    let cause = evidence.members.reference.events.iter().rfind(|event| {
        if event.object.uid == object.uid {
            return event.before.as_ref().is_none_or(|before| before.facet.owners != *owners);
        }
        owners.iter().any(|owner| owner.uid == event.object.uid.0)
    });
    cause.map_or(object.revision, |event| event.revision)
}

/// Returns the revision that deleted the object's namespace, or created the object after that.
fn without_namespace_since(evidence: &Evidence, object: &Object) -> Revision {
    let namespace = Key::new("namespaces", "", &object.key.namespace);
    let cause = evidence.members.reference.events.iter().rfind(|event| {
        let is_creation = event.event_type == EventType::Added && event.object.key == object.key;
        is_creation || event.object.key == namespace
    });
    cause.map_or(object.revision, |event| event.revision)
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
        assert!(
            check(&collected)
                .is_err_and(|found| found.text_at_revision(4).contains("while its owner o exists"))
        );
        let orphaned = owned().delete("a", "configmaps", "d", "o");
        let orphaned = orphaned.put("a", "pods", pod("later", "", 1)).build();
        assert!(
            check(&orphaned)
                .is_err_and(|found| found.text_at_revision(4).contains("its owners were deleted"))
        );
        let early = builder().delete(NAMESPACE_CONTROLLER, "namespaces", "", "d").build();
        assert!(
            check(&early)
                .is_err_and(|found| found.text_at_revision(3).contains("with configmaps in it"))
        );
        let blocked = json!({
            "apiVersion": "v1", "kind": "Namespace",
            "metadata": {"name": "h"},
            "spec": {"finalizers": ["kubernetes"]},
        });
        let forced =
            builder().put("a", "namespaces", blocked).delete("a", "namespaces", "", "h").build();
        assert!(
            check(&forced)
                .is_err_and(|found| found.text_at_revision(4).contains("which has a finalizer"))
        );
        let lost = builder().delete("a", "namespaces", "", "d").build();
        assert!(
            check(&lost).is_err_and(|found| found
                .text_at_revision(3)
                .contains("its namespace was deleted"))
        );
    }
}
