//! A group never has more nodes than its limit. Only a machine that Rutter has added is deleted,
//! and if it has had pods, only after a drain that left no pod and no local volume. A pod that
//! arrives after the drain keeps the machine too.
use crate::adapters::cloud::GROUP_NODES_MAX;
use crate::evidence::Evidence;
use crate::evidence::counterexample::{Counterexample, Onset, Timeline, WithOnset as _, earliest};
use crate::evidence::pods::is_active;
use crate::workloads::late_pods;
use crate::world::clock::{Nanos, Timed};
use api::cloud::{DRAINED_ANNOTATION, GROUP_LABEL, InstanceRecord};
use api::kinds::conditions::is_true;
use api::volume_binding::local_path;
use model::object::Object;
use model::watch_event::{EventType, WatchEvent};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use store::view::View;

/// A pod that is older than this must be known to the leader that deletes a machine.
const NOTICE_NANOS: Nanos = 500_000_000;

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
        let mut machines = cloud.machines.iter().map(|machine| &machine.instance);
        if let Some(machine) = machines.find(|machine| machine.id == *id)
            && !evidence.cloud_calls_may_be_late
            && has_late_pod(evidence, &machine.node_name, *time)
        {
            results.push(Err(format!("the machine {id} is deleted under a pod")).at_time(*time));
        }
    }
    earliest(&evidence.members, results)
}

/// Whether the node's pod of the workload `late-pods` is active at `time`, and is not new.
fn has_late_pod(evidence: &Evidence, node: &str, time: Nanos) -> bool {
    let timeline = Timeline::of(&evidence.members);
    let is_active_at = |time: Nanos| {
        let is_earlier_version = |event: &&Arc<WatchEvent>| {
            let key = &event.object.key;
            (&*key.resource, &*key.namespace, &*key.name) == ("pods", late_pods::NAMESPACE, node)
                && timeline.resolve(Onset::Revision(event.revision)).nanos <= Some(time)
        };
        let last = evidence.members.reference.events.iter().rfind(is_earlier_version);
        last.is_some_and(|event| event.event_type != EventType::Deleted && is_active(&event.object))
    };
    is_active_at(time) && is_active_at(time.saturating_sub(NOTICE_NANOS))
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
