//! The controllers of workloads and of deletions do not overwrite a change that they have not read,
//! and do not delete what is still needed. Each write is judged by the view that it has read.
use crate::evidence::Evidence;
use crate::evidence::counterexample::{Counterexample, earliest};
use crate::evidence::pods::{begins_deletion, dependents, has_ended, is_serving, owner_of};
use crate::evidence::scheduling::node_of;
use crate::workloads::FORGED_NAMESPACE;
use model::object::Object;
use model::watch_event::{EventType, WatchEvent};
use store::view::View;

const CONTROLLERS: &str = "cron_job daemon_set deployment garbage job namespace node_lifecycle \
    pod_gc replica_set stateful_set storage_protection";

pub(super) fn check(evidence: &Evidence) -> Result<(), Counterexample> {
    let results = CONTROLLERS.split(' ').map(|controller| {
        evidence.check_changes_by(controller, |command, event| {
            let Some(mistake) = mistake(controller, &command.read, event) else { return Ok(()) };
            Err(format!("{controller} {mistake}: {}", event.object.key))
        })
    });
    earliest(&evidence.members, results)
}

fn mistake(controller: &str, view: &View, event: &WatchEvent) -> Option<&'static str> {
    let old = event.before.as_deref()?;
    let is_removed = event.event_type == EventType::Deleted;
    match (controller, &*old.key.resource) {
        _ if &*old.key.namespace == FORGED_NAMESPACE => None,
        (_, "events" | "resourcequotas") => None,
        _ if old.revision > view.revision() => Some("overwrites a change that it has not read"),
        (_, "pods") if is_removed && awaits_node(view, old) => Some("skips a grace period"),
        ("garbage", _) if is_removed && awaits_dependents(view, old) => {
            Some("removes an owner before it has dealt with the dependents")
        }
        ("storage_protection", "persistentvolumeclaims") if is_mounted(view, old) => {
            Some("releases a claim that a pod uses")
        }
        ("stateful_set", "pods") if begins_deletion(event) && must_stay(view, old) => {
            Some("deletes a pod against the update strategy")
        }
        ("deployment", "replicasets.apps") if is_removed && has_replicas(old) => {
            Some("prunes a ReplicaSet that has replicas")
        }
        _ => None,
    }
}

/// Whether only the pod's node may remove the pod.
fn awaits_node(view: &View, pod: &Object) -> bool {
    let grace = match pod.facet.deleting {
        Some(_) => pod.value_at(&["metadata", "deletionGracePeriodSeconds"]),
        None => pod.value_at(&["spec", "terminationGracePeriodSeconds"]),
    };
    let node = view.get("nodes", "", node_of(pod));
    let is_in_service = node.is_some_and(|node| !node.mentions(&["spec"], "out-of-service"));
    is_in_service && !has_ended(pod) && grace.as_u64() > Some(0)
}

/// Whether a dependent must still be orphaned, or blocks the owner's foreground deletion.
fn awaits_dependents(view: &View, owner: &Object) -> bool {
    let has = |finalizer: &str| owner.mentions(&["metadata", "finalizers"], finalizer);
    let references = view.list_by_owner(owner.uid).flat_map(|dependent| &*dependent.facet.owners);
    references
        .filter(|reference| reference.uid == owner.uid.0)
        .any(|reference| has("orphan") || (reference.block && has("foregroundDeletion")))
}

fn is_mounted(view: &View, claim: &Object) -> bool {
    let field = format!("\"claimName\":\"{}\"", claim.key.name);
    let mut pods = view.list("pods", Some(&*claim.key.namespace));
    pods.any(|pod| !node_of(pod).is_empty() && pod.mentions(&["spec", "volumes"], &field))
}

fn has_replicas(set: &Object) -> bool {
    ["spec", "status"].into_iter().any(|part| set.value_at(&[part, "replicas"]).as_u64() > Some(0))
}

/// Whether the pod's StatefulSet wants the pod, and may not update it now.
fn must_stay(view: &View, pod: &Object) -> bool {
    let Some(set) = owner_of(view, "statefulsets.apps", pod) else { return false };
    let spec = set.value_at(&["spec"]);
    let start = spec["ordinals"]["start"].as_u64().unwrap_or(0);
    let end = start + spec["replicas"].as_u64().unwrap_or(1);
    let own = ordinal(pod);
    if has_ended(pod) || !(start..end).contains(&own) {
        return false;
    }

    let strategy = &spec["updateStrategy"];
    let partition = strategy["rollingUpdate"]["partition"].as_u64().unwrap_or(0);
    let mut higher = dependents(view, "pods", set);
    higher.retain(|other| (own + 1..end).contains(&ordinal(other)));
    strategy["type"] == "OnDelete" || own < start + partition || !higher.into_iter().all(is_serving)
}

fn ordinal(pod: &Object) -> u64 {
    pod.key.name.rsplit('-').next().and_then(|digits| digits.parse().ok()).unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::invariants::api_example::{LogBuilder, pod};

    #[test]
    fn a_controller_must_have_read_what_it_overwrites() {
        for behind in [0, 1] {
            let log = LogBuilder::default().put("a", "pods", pod("p", "", 1));
            let log = log.put_all("system:controller:job", behind, vec![("pods", pod("p", "", 2))]);
            assert_eq!(check(&log.build()).is_ok(), behind == 0);
        }
    }
}
