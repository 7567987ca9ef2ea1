//! A group never has more nodes than its limit. Only a machine that Rutter has added is deleted,
//! and if it has had pods, only after a drain that left no pod and no local volume.
use crate::adapters::cloud::GROUP_NODES_MAX;
use crate::evidence::Evidence;
use crate::evidence::counterexample::{Counterexample, WithOnset as _, earliest};
use crate::world::clock::Timed;
use api::cloud::{DRAINED_ANNOTATION, GROUP_LABEL, InstanceRecord};
use api::kinds::conditions::is_true;
use api::volume_binding::local_path;
use model::object::Object;
use model::watch_event::EventType;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use store::view::View;

pub(super) fn check(evidence: &Evidence) -> Result<(), Counterexample> {
    let Some(cloud) = &evidence.cloud else { return Ok(()) };
    let mut results = Vec::new();
    if let Some(Timed { time, value: id }) = cloud.foreign_deletions.first() {
        let text = format!("Rutter has tried to delete {id}, which it had not added");
        results.push(Err(text).at_time(*time));
    }

    let mut sizes: BTreeMap<&str, u32> = BTreeMap::new();
    // The IDs of machines that may have had pods, and of those whose drain was complete.
    let mut used = BTreeSet::new();
    let mut drained = BTreeSet::new();
    for command in &evidence.commands {
        for event in command.changes.iter().filter(|event| &*event.object.key.resource == "nodes") {
            let Some(group) = event.object.facet.label(GROUP_LABEL) else { continue };
            let size = sizes.entry(group).or_default();
            match event.event_type {
                EventType::Added => *size += 1,
                EventType::Deleted => *size -= 1,
                _ => {}
            }
            if *size > GROUP_NODES_MAX {
                let text = format!("group {group} has {size} nodes at revision {}", event.revision);
                results.push(Err(text).at_revision(event.revision));
            }

            let node = event.object.value();
            let Some(InstanceRecord { id, .. }) = InstanceRecord::of(&node) else { continue };
            let is_drained = !node["metadata"]["annotations"][DRAINED_ANNOTATION].is_null();
            if is_drained && drained.insert(id.clone()) {
                let is_ready = is_true(&node, "Ready");
                let result = check_empty(&command.read, &event.object.key.name, is_ready);
                results.push(result.at_revision(event.revision));
            }
            used.insert(id);
        }
    }

    for Timed { time, value: id } in &cloud.deleted_machines {
        if used.contains(id) && !drained.contains(id) {
            results
                .push(Err(format!("the machine {id} is deleted without a drain")).at_time(*time));
        }
    }
    earliest(&evidence.members, results)
}

/// A node that is not ready cannot remove its terminating pods.
fn check_empty(view: &View, node: &str, is_ready: bool) -> Result<(), String> {
    let stays = |pod: &&Arc<Object>| {
        !matches!(pod.facet.field("status.phase"), Some("Succeeded" | "Failed"))
            && pod.facet.controller().is_none_or(|owner| &*owner.kind != "DaemonSet")
            && (is_ready || pod.facet.deleting.is_none())
    };
    let is_local = |volume: &&Arc<Object>| local_path::node_of(&volume.value()) == Some(node);
    let pod = view.list_by_field("pods", "spec.nodeName", node).find(stays);
    match pod.or_else(|| view.list("persistentvolumes", None).find(is_local)) {
        Some(left) => Err(format!("node {node} counts as drained, but still has {}", left.key)),
        None => Ok(()),
    }
}
