//! While a cloud provider is set, no pod is bound to a Node that has no zone yet. DaemonSets may
//! tolerate every taint, so their pods do not count. Nor does a Node that registered before the
//! provider was recorded, because only new Nodes are tainted.
use crate::evidence::Evidence;
use crate::evidence::counterexample::{Counterexample, WithOnset as _, earliest};
use api::cloud::{UNINITIALIZED_TAINT, has_taint, settings};
use model::object::Object;
use model::watch_event::EventType;
use std::collections::BTreeSet;

pub(super) fn check(evidence: &Evidence) -> Result<(), Counterexample> {
    earliest(&evidence.members, [check_registrations(evidence), check_binds(evidence)])
}

/// A Node has a zone within seconds, so few runs have a pending pod in time to show that the Node
/// was open to it. This checks the taint that closes it.
fn check_registrations(evidence: &Evidence) -> Result<(), Counterexample> {
    let reports = evidence.commands.iter().filter(|one| one.actor.starts_with("system:node:"));
    for command in reports.filter(|command| settings(&command.read).is_some()) {
        for event in command.changes.iter().filter(|event| event.event_type == EventType::Added) {
            let key = &event.object.key;
            if &*key.resource == "nodes" && !has_taint(&event.object.value(), UNINITIALIZED_TAINT) {
                return Err(format!("{key} takes pods before the cloud has given it a zone"))
                    .at_revision(event.revision);
            }
        }
    }
    Ok(())
}

fn check_binds(evidence: &Evidence) -> Result<(), Counterexample> {
    let node_of = |pod: &Object| pod.facet.field("spec.nodeName").unwrap_or_default().to_owned();
    let without_provider = evidence.commands.iter().filter(|one| settings(&one.read).is_none());
    let earlier_nodes: BTreeSet<_> = without_provider
        .flat_map(|command| command.changes.iter())
        .filter(|event| event.event_type == EventType::Added)
        .filter(|event| &*event.object.key.resource == "nodes")
        .map(|event| event.object.uid)
        .collect();

    let commands = evidence.commands.iter().filter(|_| evidence.cloud.is_some());
    for command in commands.filter(|command| command.agent.starts_with(scheduler::NAME)) {
        for event in command.changes.iter().filter(|event| &*event.object.key.resource == "pods") {
            let pod = &event.object;
            let is_bind = event.before.as_ref().is_some_and(|old| node_of(old) != node_of(pod));
            let is_daemon = pod.facet.controller().is_some_and(|owner| &*owner.kind == "DaemonSet");
            let node = command.read.get("nodes", "", &node_of(pod));
            let zone = node.and_then(|node| node.facet.label("topology.kubernetes.io/zone"));
            let is_earlier = node.is_some_and(|node| earlier_nodes.contains(&node.uid));
            if is_bind && !is_daemon && !is_earlier && zone.is_none() {
                let key = &pod.key;
                let node = node_of(pod);
                let revision = event.revision;
                return Err(format!(
                    "{key} is bound at revision {revision} to {node}, which has no zone"
                ))
                .at_revision(revision);
            }
        }
    }
    Ok(())
}
