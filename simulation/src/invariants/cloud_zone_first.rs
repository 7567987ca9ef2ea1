//! While a cloud provider is set, no pod is bound to a Node that has no zone yet. DaemonSets may
//! tolerate every taint, so their pods do not count.
use crate::evidence::Evidence;
use crate::evidence::counterexample::{Counterexample, WithOnset as _};
use model::object::Object;

pub(super) fn check(evidence: &Evidence) -> Result<(), Counterexample> {
    let node_of = |pod: &Object| pod.facet.field("spec.nodeName").unwrap_or_default().to_owned();
    let commands = evidence.commands.iter().filter(|_| evidence.cloud.is_some());
    for command in commands.filter(|command| command.agent.starts_with(scheduler::NAME)) {
        for event in command.changes.iter().filter(|event| &*event.object.key.resource == "pods") {
            let pod = &event.object;
            let is_bind = event.before.as_ref().is_some_and(|old| node_of(old) != node_of(pod));
            let is_daemon = pod.facet.controller().is_some_and(|owner| &*owner.kind == "DaemonSet");
            let node = command.read.get("nodes", "", &node_of(pod));
            let zone = node.and_then(|node| node.facet.label("topology.kubernetes.io/zone"));
            if is_bind && !is_daemon && zone.is_none() {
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
