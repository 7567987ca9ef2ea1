//! Scaling and rollouts stay within their bounds.
//!
//! - A ReplicaSet creates no pod beyond `spec.replicas`.
//! - A Deployment never scales its ReplicaSets up beyond `spec.replicas` plus `maxSurge`.
//! - A rollout never removes more available pods than `maxUnavailable` allows.
//! - A ReplicaSet that deletes pods stops counting them at once, because rollouts trust its status.
use crate::evidence::Evidence;
use crate::evidence::commands::AppliedCommand;
use crate::evidence::counterexample::{Counterexample, WithOnset as _};
use model::object::Object;
use model::watch_event::{EventType, WatchEvent};
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use store::view::View;

const SETS: &str = "replicasets.apps";
const DEPLOYMENTS: &str = "deployments.apps";

/// The state after the commands checked so far.
#[derive(Default)]
struct ReplicaState {
    /// The active pods by controller uid. The next field has the ReplicaSets and their replicas.
    pods: BTreeMap<u128, BTreeMap<u128, ()>>,
    sets: BTreeMap<u128, BTreeMap<u128, i64>>,
    /// The newest version of each object, by uid.
    objects: BTreeMap<u128, Arc<Object>>,
}

pub(super) fn check(evidence: &Evidence) -> Result<(), Counterexample> {
    let mut now = ReplicaState::default();
    for command in &evidence.commands {
        for event in &command.changes {
            now.fold(event);
        }
        // A command is atomic, so only its final state is checked.
        for event in &command.changes {
            match &*event.object.key.resource {
                "pods" if event.event_type == EventType::Added => {
                    now.pod(command, event).at_revision(event.revision)?
                }
                SETS => {
                    check_status(command, &event.object).at_revision(event.revision)?;
                    now.set(command, event).at_revision(event.revision)?;
                    check_scale_down(command, event).at_revision(event.revision)?;
                }
                _ => {}
            }
        }
    }
    Ok(())
}

fn replicas(object: &Object) -> i64 {
    object.value()["spec"]["replicas"].as_i64().unwrap_or(1)
}

impl ReplicaState {
    fn fold(&mut self, event: &WatchEvent) {
        let object = &event.object;
        let deleted = event.event_type == EventType::Deleted;
        let resource = &*object.key.resource;
        if ![DEPLOYMENTS, SETS, "pods"].contains(&resource) {
            return;
        }
        if deleted {
            self.objects.remove(&object.uid.0);
        } else {
            self.objects.insert(object.uid.0, object.clone());
        }
        let finished = matches!(object.facet.field("status.phase"), Some("Succeeded" | "Failed"));
        let counts = !deleted && object.facet.deleting.is_none() && !finished;
        let before = event
            .before
            .as_deref()
            .and_then(|before| before.facet.controller())
            .map(|owner| owner.uid);
        let owner = object.facet.controller().map(|owner| owner.uid);
        for uid in before.into_iter().chain(owner) {
            if resource == "pods" {
                self.pods.entry(uid).or_default().remove(&object.uid.0);
            } else {
                self.sets.entry(uid).or_default().remove(&object.uid.0);
            }
        }
        let Some(owner) = owner.filter(|_| counts) else { return };
        if resource == "pods" {
            self.pods.entry(owner).or_default().insert(object.uid.0, ());
        } else {
            self.sets.entry(owner).or_default().insert(object.uid.0, replicas(object));
        }
    }

    /// Checks a created pod against the replicas of its ReplicaSet.
    fn pod(&self, command: &AppliedCommand, event: &WatchEvent) -> Result<(), String> {
        let owner = event.object.facet.controller().filter(|owner| &*owner.kind == "ReplicaSet");
        let Some(owner) = owner else { return Ok(()) };
        let wanted =
            self.most(command, SETS, &event.object.key.namespace, owner, |set, _| replicas(set));
        // An adoption is a decision of its own, which this one may not have seen.
        let was_orphan = |uid: &u128| {
            let seen = self.objects.get(uid).and_then(|pod| command.read.get_key(&pod.key));
            seen.is_some_and(|pod| pod.facet.controller().is_none())
        };
        let pods = self.pods.get(&owner.uid).into_iter().flat_map(BTreeMap::keys);
        let have = pods.filter(|uid| !was_orphan(uid)).count();
        if i64::try_from(have).unwrap_or(i64::MAX) > wanted {
            let key = &event.object.key;
            return Err(format!(
                "{key} at revision {} is one of {have}, {wanted} are wanted",
                event.revision
            ));
        }
        Ok(())
    }

    /// Checks a created or scaled-up ReplicaSet against the limit of its Deployment.
    fn set(&self, command: &AppliedCommand, event: &WatchEvent) -> Result<(), String> {
        let before = event.before.as_deref().map_or(0, replicas);
        let Some(owner) = event.object.facet.controller() else { return Ok(()) };
        if event.event_type == EventType::Deleted
            || replicas(&event.object) <= before
            || owner.kind.as_ref() != "Deployment"
        {
            return Ok(());
        }
        let wanted =
            self.most(command, DEPLOYMENTS, &event.object.key.namespace, owner, |object, _| {
                let value = object.value();
                let desired = replicas(object);
                desired + surge(&value, desired)
            });
        let have: i64 = self.sets.get(&owner.uid).map_or(0, |sets| sets.values().sum());
        if have > wanted {
            let key = &event.object.key;
            return Err(format!(
                "with {key} at revision {} replicas are {have}, at most {wanted}",
                event.revision
            ));
        }
        Ok(())
    }

    /// Returns the higher of the owner's limits in the decision's view and in the current state.
    fn most(
        &self,
        command: &AppliedCommand,
        resource: &str,
        namespace: &str,
        owner: &model::object::facet::Owner,
        allows: impl Fn(&Object, &View) -> i64,
    ) -> i64 {
        let then = command
            .read
            .get(resource, namespace, &owner.name)
            .filter(|object| object.uid.0 == owner.uid);
        let now = self.objects.get(&owner.uid);
        then.into_iter().chain(now).map(|object| allows(object, &command.read)).max().unwrap_or(0)
    }
}

/// Checks that scaling a ReplicaSet down leaves enough available pods in the decision's view.
/// Scaling the Deployment itself is exempt.
fn check_scale_down(command: &AppliedCommand, event: &WatchEvent) -> Result<(), String> {
    let Some(before) = event.before.as_deref().filter(|_| event.event_type != EventType::Deleted)
    else {
        return Ok(());
    };
    let (Some(owner), namespace) = (event.object.facet.controller(), &event.object.key.namespace)
    else {
        return Ok(());
    };
    let deployment = command
        .read
        .get(DEPLOYMENTS, namespace, &owner.name)
        .filter(|object| object.uid.0 == owner.uid);
    let Some(deployment) = deployment.filter(|_| replicas(&event.object) < replicas(before)) else {
        return Ok(());
    };
    let desired = replicas(deployment);
    let spec = deployment.value();
    let sets = command.read.list(SETS, Some(namespace));
    let ours =
        |set: &&Arc<Object>| set.facet.controller().is_some_and(|other| other.uid == owner.uid);
    let mut had = 0;
    let mut has = 0;
    for set in sets.filter(ours) {
        let value = set.value();
        let sized = &value["metadata"]["annotations"]["deployment.kubernetes.io/desired-replicas"];
        let sized = sized.as_str().is_some_and(|sized| sized.parse() == Ok(desired));
        if spec["spec"]["strategy"]["type"] == "Recreate" || replicas(set) > 0 && !sized {
            return Ok(());
        }
        let change = command.changes.iter().rev().find(|change| change.object.uid == set.uid);
        let after = change.map_or_else(|| replicas(set), |change| replicas(&change.object));
        let available = value["status"]["availableReplicas"].as_i64().unwrap_or(0);
        had += available.min(replicas(set));
        has += available.min(after);
    }
    let least = (desired - unavailable(&spec, desired)).min(had);
    if has < least {
        let key = &event.object.key;
        let at = event.revision;
        return Err(format!(
            "scaling down {key} at revision {at} leaves {has} pods available of {had}, {least} \
             must be kept"
        ));
    }
    Ok(())
}

/// Checks the status that a ReplicaSet gets in a command that also deletes some of its pods.
fn check_status(command: &AppliedCommand, set: &Object) -> Result<(), String> {
    if &*command.actor != "system:controller:replica_set" {
        return Ok(());
    }
    let owned = command.read.list_by_owner(set.uid);
    let mut pods: BTreeSet<_> =
        owned.filter(|pod| pod.facet.deleting.is_none()).map(|pod| pod.uid).collect();
    let mut has_deleted = false;
    for change in command.changes.iter().filter(|change| &*change.object.key.resource == "pods") {
        if change.event_type == EventType::Deleted || change.object.facet.deleting.is_some() {
            has_deleted |= pods.remove(&change.object.uid);
        } else {
            pods.insert(change.object.uid);
        }
    }

    let counted = set.value_at(&["status", "availableReplicas"]).as_u64().unwrap_or(0);
    if has_deleted && counted > pods.len() as u64 {
        return Err(format!(
            "{} keeps {} pods, but counts {counted} as available",
            set.key,
            pods.len()
        ));
    }
    Ok(())
}

/// Resolves `maxSurge`.
fn surge(deployment: &Value, desired: i64) -> i64 {
    let strategy = &deployment["spec"]["strategy"];
    if strategy["type"] == "Recreate" {
        0
    } else {
        share(&strategy["rollingUpdate"]["maxSurge"], desired, 99)
    }
}

/// Resolves `maxUnavailable`. It is at least 1 if there is no surge.
fn unavailable(deployment: &Value, desired: i64) -> i64 {
    let missing =
        share(&deployment["spec"]["strategy"]["rollingUpdate"]["maxUnavailable"], desired, 0);
    if missing == 0 && surge(deployment, desired) == 0 { 1 } else { missing }
}

/// Resolves a number or a percentage of `desired`; the default is 25%. `up` is 99 to round up and 0
/// to round down.
fn share(value: &Value, desired: i64, up: i64) -> i64 {
    match value {
        Value::Number(number) => number.as_i64().unwrap_or(0),
        Value::String(text) => {
            (desired * text.trim_end_matches('%').parse::<i64>().unwrap_or(25) + up) / 100
        }
        _ => (desired * 25 + up) / 100,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::invariants::api_example::{LogBuilder, owner, pod, uid};
    use serde_json::json;

    fn set(replicas: u64, owner: Value) -> Value {
        json!({
            "apiVersion": "apps/v1", "kind": "ReplicaSet",
            "metadata": {"namespace": "d", "name": "s", "ownerReferences": owner},
            "spec": {"replicas": replicas},
        })
    }

    fn owned(name: &str, uid: &str) -> Value {
        let mut pod = pod(name, "", 1);
        pod["metadata"]["ownerReferences"] = owner("ReplicaSet", "s", uid);
        pod
    }

    #[test]
    fn violations_are_found() {
        let builder = || LogBuilder::default().put("d", SETS, set(1, json!([])));
        let uid = uid(&builder().build(), SETS, "d", "s");
        let one = || builder().put("r", "pods", owned("p", &uid));
        assert_eq!(check(&one().build()), Ok(()));
        let two = one().put("r", "pods", owned("q", &uid)).build();
        assert!(
            check(&two)
                .is_err_and(|found| found.text_at_revision(3).contains("one of 2, 1 are wanted"))
        );
        let again = one().delete("a", "pods", "d", "p").put("r", "pods", owned("q", &uid)).build();
        assert_eq!(check(&again), Ok(()));
    }

    #[test]
    fn exceeding_max_surge_is_found() {
        let deployment = json!({
            "apiVersion": "apps/v1", "kind": "Deployment",
            "metadata": {"namespace": "d", "name": "w"},
            "spec": {"replicas": 3, "strategy": {"rollingUpdate": {"maxSurge": "25%"}}},
        });
        let builder = || LogBuilder::default().put("a", DEPLOYMENTS, deployment.clone());
        let uid = uid(&builder().build(), DEPLOYMENTS, "d", "w");
        let owner = || owner("Deployment", "w", &uid);
        assert_eq!(check(&builder().put("d", SETS, set(4, owner())).build()), Ok(()));
        let more = builder().put("d", SETS, set(5, owner())).build();
        assert!(
            check(&more).is_err_and(|found| found
                .text_at_revision(2)
                .contains("replicas are 5, at most 4"))
        );
    }

    #[test]
    fn exceeding_max_unavailable_is_found() {
        let deployment = |replicas: u64| {
            json!({
                "apiVersion": "apps/v1", "kind": "Deployment",
                "metadata": {"namespace": "d", "name": "w"},
                "spec": {
                    "replicas": replicas,
                    "strategy": {"rollingUpdate": {"maxSurge": 1, "maxUnavailable": "25%"}},
                },
            })
        };
        let start = || LogBuilder::default().put("a", DEPLOYMENTS, deployment(4));
        let uid = uid(&start().build(), DEPLOYMENTS, "d", "w");
        let sized = |replicas: u64, available: u64| {
            let mut set = set(replicas, owner("Deployment", "w", &uid));
            set["metadata"]["annotations"] =
                json!({"deployment.kubernetes.io/desired-replicas": "4"});
            set["status"]["availableReplicas"] = available.into();
            set
        };
        let builder = |available| start().put("d", SETS, sized(4, available));
        assert_eq!(check(&builder(4).put("d", SETS, sized(3, 4)).build()), Ok(()));
        let fewer = builder(4).put("d", SETS, sized(2, 4)).build();
        assert!(check(&fewer).is_err_and(|found| {
            found.text_at_revision(3).contains("leaves 2 pods available of 4, 3 must be kept")
        }));
        // Unavailable pods may be deleted.
        assert_eq!(check(&builder(2).put("d", SETS, sized(2, 2)).build()), Ok(()));
        let scaled =
            builder(4).put("a", DEPLOYMENTS, deployment(2)).put("d", SETS, sized(2, 4)).build();
        assert_eq!(check(&scaled), Ok(()));
    }
}
