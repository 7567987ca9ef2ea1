//! The DaemonSet of the workload `daemon-sets` keeps to its nodes and its update strategy.
//!
//! - It creates a pod only for a node that it selects. Without `maxSurge`, no other of its pods may
//!   still run there, and with `maxSurge` only one.
//! - It takes the only pod of a healthy node away only in a rolling update without `maxSurge`, and
//!   within `maxUnavailable`.
use crate::evidence::Evidence;
use crate::evidence::commands::AppliedCommand;
use crate::evidence::counterexample::Counterexample;
use crate::evidence::placement::{has_labels, selects_node};
use crate::evidence::pods::{
    begins_deletion, dependents, has_ended, is_active, is_serving, owner_of,
};
use crate::workloads::daemon_sets::NAMESPACE;
use api::unstructured::{elements, number};
use model::object::Object;
use model::watch_event::EventType;
use serde_json::Value;

pub(super) fn check(evidence: &Evidence) -> Result<(), Counterexample> {
    evidence.check_changes_by("daemon_set", |command, event| {
        let pod = &event.object;
        if &*pod.key.resource != "pods" || &*pod.key.namespace != NAMESPACE {
            return Ok(());
        }
        let Some(set) = owner_of(&command.read, "daemonsets.apps", pod) else { return Ok(()) };
        let decision = DaemonDecision { command, set, spec: set.value_at(&["spec"]) };
        match &event.before {
            _ if event.event_type == EventType::Added => decision.check_creation(pod),
            Some(old) if begins_deletion(event) && is_serving(old) => decision.check_deletion(old),
            _ => Ok(()),
        }
    })
}

/// A command of the controller, and the set that it has read.
struct DaemonDecision<'a> {
    command: &'a AppliedCommand,
    set: &'a Object,
    spec: Value,
}

impl DaemonDecision<'_> {
    fn check_creation(&self, pod: &Object) -> Result<(), String> {
        let name = pinned_node(pod);
        let node = self.command.read.get("nodes", "", &name);
        if !node.is_some_and(|node| selects_node(&self.spec["template"]["spec"], node)) {
            return Err(format!("{} is created for {name}, which is not selected", pod.key));
        }
        let others = self.pods_on(&name);
        let may_add = match self.limit("maxSurge") {
            0 => others.iter().all(|other| has_ended(other)),
            _ => others.iter().filter(|other| is_active(other)).count() <= 1,
        };
        if may_add { Ok(()) } else { Err(format!("{} is one pod too many on {name}", pod.key)) }
    }

    fn check_deletion(&self, pod: &Object) -> Result<(), String> {
        let nodes = self.command.read.list("nodes", None).filter(|node| {
            selects_node(&self.spec["template"]["spec"], node)
                && elements(&node.value_at(&["spec", "taints"])).is_empty()
        });
        let healthy: Vec<&str> = nodes.map(|node| &*node.key.name).collect();
        let name = pinned_node(pod);
        // A new set adopts pods in the same command, so its view does not show all that it has.
        let is_new = self.set.value_at(&["status", "observedGeneration"]).is_null();
        let has_other = self.remaining_on(&name).any(is_active);
        if is_new || has_other || !healthy.contains(&&*name) {
            return Ok(());
        }

        let allowed = self.limit("maxUnavailable");
        // With `minReadySeconds`, a ready pod may be unavailable, and is then replaced at once.
        if allowed > 0 && number(&self.spec, "/minReadySeconds") > Some(0) {
            return Ok(());
        }
        let lacking =
            healthy.iter().filter(|node| !self.remaining_on(node).any(is_serving)).count();
        if lacking as u64 > allowed {
            return Err(format!(
                "without {}, {lacking} nodes lack a ready pod, but the strategy allows {allowed}",
                pod.key
            ));
        }
        Ok(())
    }

    /// Returns a limit of the rolling update, or 0 for the strategy `OnDelete`.
    fn limit(&self, field: &str) -> u64 {
        let strategy = &self.spec["updateStrategy"];
        if strategy["type"] == "OnDelete" {
            return 0;
        }
        strategy["rollingUpdate"][field].as_u64().unwrap_or(0)
    }

    /// Returns the set's pods for this node, except for those that it must release.
    fn pods_on(&self, node: &str) -> Vec<&Object> {
        let labels = &self.spec["selector"]["matchLabels"];
        let mut pods = dependents(&self.command.read, "pods", self.set);
        pods.retain(|pod| has_labels(pod, labels) && pinned_node(pod) == node);
        pods
    }

    /// Returns those of the node's pods that the command does not delete.
    fn remaining_on(&self, node: &str) -> impl Iterator<Item = &Object> {
        self.pods_on(node).into_iter().filter(|pod| {
            let mut changes = self.command.changes.iter();
            !changes.any(|change| change.object.uid == pod.uid && begins_deletion(change))
        })
    }
}

/// Returns the node for which a daemon pod was created.
fn pinned_node(pod: &Object) -> String {
    let affinity = pod.value_at(&["spec", "affinity", "nodeAffinity"]);
    let required = &affinity["requiredDuringSchedulingIgnoredDuringExecution"];
    let name = &required["nodeSelectorTerms"][0]["matchFields"][0]["values"][0];
    name.as_str().unwrap_or_default().to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::invariants::api_example::{LogBuilder, named, node};
    use serde_json::json;

    fn fails(log: LogBuilder, text: &str) -> bool {
        check(&log.build()).is_err_and(|found| found.text.contains(text))
    }

    fn with_pod(log: LogBuilder, name: &str, node: &str) -> LogBuilder {
        let required = json!({"nodeSelectorTerms": [{"matchFields": [{"values": [node]}]}]});
        let affinity = json!({"requiredDuringSchedulingIgnoredDuringExecution": required});
        let fields = json!({
            "spec": {"affinity": {"nodeAffinity": affinity}},
            "status": {"conditions": [{"type": "Ready", "status": "True"}]},
        });
        let pod = log.owned_by("daemonsets.apps", "set", named(NAMESPACE, name, fields));
        log.put("system:controller:daemon_set", "pods", pod)
    }

    #[test]
    fn violations_are_found() {
        let set = json!({
            "spec": {"updateStrategy": {"rollingUpdate": {"maxUnavailable": 1}}},
            "status": {"observedGeneration": 1},
        });
        let mut log =
            LogBuilder::default().put("a", "daemonsets.apps", named(NAMESPACE, "set", set));
        for name in ["n1", "n2"] {
            log = with_pod(log.put("a", "nodes", node(name, json!({}))), name, name);
        }
        let actor = "system:controller:daemon_set";
        log = log.delete(actor, "pods", NAMESPACE, "n1");
        assert_eq!(check(&log.clone().build()), Ok(()));

        assert!(fails(with_pod(log.clone(), "more", "n2"), "too many"));
        assert!(fails(with_pod(log.clone(), "more", "n3"), "not selected"));
        assert!(fails(log.delete(actor, "pods", NAMESPACE, "n2"), "2 nodes lack"));
    }
}
