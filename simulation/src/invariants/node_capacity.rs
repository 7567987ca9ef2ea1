//! A pod is bound only to an uncordoned node that has enough free resources and no untolerated
//! taint (upstream: NodeResourcesFit, TaintToleration, NodeUnschedulable).
//!
//! The node is taken from the decision's view. Its pods are counted at the revision of the binding,
//! except those that a client has bound after that view. No scheduler can foresee them, so it is
//! the node's admission that rejects the pod which does not fit.
use crate::evidence::Evidence;
use crate::evidence::commands::AppliedCommand;
use crate::evidence::counterexample::{Counterexample, WithOnset as _};
use crate::harness::api_client::DEFAULT_USER;
use model::object::Object;
use model::revision::Revision;
use model::watch_event::EventType;
use serde_json::{Value, json};
use std::collections::BTreeMap;

/// The resources that are checked.
const AMOUNTS: [&str; 3] = ["cpu", "memory", "pods"];

#[derive(Default)]
struct NodeUsage {
    /// The node and the requests of each pod, by uid.
    pods: BTreeMap<String, (String, Vec<i64>)>,
    /// The revision at which a client has bound a pod itself, by uid.
    bound_by_client: BTreeMap<String, Revision>,
}

pub(super) fn check(evidence: &Evidence) -> Result<(), Counterexample> {
    let mut used = NodeUsage::default();
    for command in &evidence.commands {
        for event in command.changes.iter().filter(|event| &*event.object.key.resource == "pods") {
            let node =
                |pod: &Object| pod.facet.field("spec.nodeName").unwrap_or_default().to_owned();
            let before = event.before.as_deref().map(node).unwrap_or_default();
            let pod = &event.object;
            let name = node(&event.object);
            let finished = matches!(pod.facet.field("status.phase"), Some("Succeeded" | "Failed"));
            if event.event_type == EventType::Deleted || finished || name.is_empty() {
                used.pods.remove(&pod.uid.to_string());
                continue;
            }
            used.pods.insert(pod.uid.to_string(), (name.clone(), requested(pod)));
            if !before.is_empty() {
                continue;
            }
            // A client that binds a pod itself may choose any node.
            if &*command.actor == DEFAULT_USER {
                used.bound_by_client.insert(pod.uid.to_string(), event.revision);
            } else {
                used.check_capacity(command, pod, &name).at_revision(event.revision)?;
                check_taints(command, pod, &name).at_revision(event.revision)?;
            }
        }
    }
    Ok(())
}

fn requested(pod: &Object) -> Vec<i64> {
    // Each pod uses one unit of the resource `pods`.
    AMOUNTS
        .iter()
        .map(|amount| if *amount == "pods" { 1_000 } else { pod.facet.amount(amount) })
        .collect()
}

impl NodeUsage {
    fn check_capacity(
        &self,
        command: &AppliedCommand,
        pod: &Object,
        name: &str,
    ) -> Result<(), String> {
        let Some(node) = command.read.get("nodes", "", name) else {
            return Err(format!("{} is bound to node {name}, which did not exist", pod.key));
        };
        let is_foreseeable = |uid: &str| {
            self.bound_by_client.get(uid).is_none_or(|bound| *bound <= command.read.revision())
        };
        for (at, amount) in AMOUNTS.iter().enumerate() {
            let taken: i64 = self
                .pods
                .iter()
                .filter(|(uid, (on, _))| on == name && is_foreseeable(uid))
                .map(|(_, (_, requested))| requested[at])
                .sum();
            let allocatable = node.facet.amount(amount);
            if taken > allocatable {
                return Err(format!(
                    "after binding {} at revision {}, pods request {taken} of {allocatable} \
                     thousandths of {amount} on node {name}",
                    pod.key, pod.revision
                ));
            }
        }
        Ok(())
    }
}

fn check_taints(command: &AppliedCommand, pod: &Object, name: &str) -> Result<(), String> {
    let Some(node) = command.read.get("nodes", "", name) else { return Ok(()) };
    let node = node.value();
    let spec = pod.value()["spec"].clone();
    let list = |value: &Value| value.as_array().cloned().unwrap_or_default();
    let tolerations = list(&spec["tolerations"]);
    for taint in list(&node["spec"]["taints"]) {
        let keeps = matches!(taint["effect"].as_str(), Some("NoSchedule" | "NoExecute"));
        if keeps && !tolerations.iter().any(|toleration| tolerates(toleration, &taint)) {
            return Err(format!("{} is bound to node {name} in spite of {taint}", pod.key));
        }
    }
    // The pods of a DaemonSet tolerate a cordon.
    let cordon = json!({"key": api::scheduling::UNSCHEDULABLE, "effect": "NoSchedule"});
    let tolerates_cordon = tolerations.iter().any(|toleration| tolerates(toleration, &cordon));
    match node["spec"]["unschedulable"] == true && !tolerates_cordon {
        true => Err(format!("{} is bound to node {name}, which is cordoned", pod.key)),
        false => Ok(()),
    }
}

/// Whether the toleration matches the taint, for however long.
pub(super) fn tolerates(toleration: &Value, taint: &Value) -> bool {
    let any = |member: &str| toleration[member].is_null() || toleration[member] == "";
    let exists = toleration["operator"] == "Exists";
    (any("effect") || toleration["effect"] == taint["effect"])
        && (toleration["key"] == taint["key"] || any("key") && exists)
        && (exists
            || toleration["value"].as_str().unwrap_or_default()
                == taint["value"].as_str().unwrap_or_default())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::invariants::api_example::{LogBuilder, node, pod};

    fn bind(builder: LogBuilder, name: &str, millis: u64) -> LogBuilder {
        builder.put("a", "pods", pod(name, "", millis)).put("s", "pods", pod(name, "n1", millis))
    }

    #[test]
    fn only_a_clients_binding_after_the_decisions_view_is_left_out() {
        let read_before_the_other_binding = |binder: &str| {
            let mut evidence = LogBuilder::default()
                .put("k", "nodes", node("n1", json!({})))
                .put("a", "pods", pod("q", "", 600))
                .put(binder, "pods", pod("p", "n1", 600))
                .put("s", "pods", pod("q", "n1", 600))
                .build();
            assert!(check(&evidence).is_err(), "the decision has seen the other pod");
            evidence.commands[3].read = evidence.commands[2].read.clone();
            check(&evidence)
        };
        assert_eq!(read_before_the_other_binding(DEFAULT_USER), Ok(()));
        assert!(read_before_the_other_binding("s").is_err());
    }

    #[test]
    fn violations_are_found() {
        let builder =
            || bind(LogBuilder::default().put("k", "nodes", node("n1", json!({}))), "p", 600);
        assert_eq!(check(&bind(builder(), "q", 400).build()), Ok(()));
        let full = bind(builder(), "q", 401).build();
        assert!(
            check(&full).is_err_and(|found| found.text_at_revision(5).contains("1001 of 1000"))
        );
        let freed = bind(builder().delete("a", "pods", "d", "p"), "q", 900).build();
        assert_eq!(check(&freed), Ok(()));
        let taint = json!({"taints": [{"key": "k", "effect": "NoSchedule"}]});
        let kept_away =
            bind(LogBuilder::default().put("k", "nodes", node("n1", taint)), "p", 1).build();
        assert!(
            check(&kept_away).is_err_and(|found| found.text_at_revision(3).contains("in spite of"))
        );
        let cordoned = bind(
            LogBuilder::default().put("k", "nodes", node("n1", json!({"unschedulable": true}))),
            "p",
            1,
        );
        assert!(
            check(&cordoned.build())
                .is_err_and(|found| found.text_at_revision(3).contains("cordoned"))
        );
    }
}
