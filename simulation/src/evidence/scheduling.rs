//! Reads from a command what the scheduler did: the pods that it bound and the pods that it
//! preempted.
use super::commands::AppliedCommand;
use model::object::Object;
use model::watch_event::{EventType, WatchEvent};

/// Returns the pod's node, or an empty string.
pub(crate) fn node_of(pod: &Object) -> &str {
    pod.facet.field("spec.nodeName").unwrap_or_default()
}

/// Returns the name of the pod's PodGroup.
pub(crate) fn group_of(pod: &Object) -> Option<String> {
    pod.value()["spec"]["schedulingGroup"]["podGroupName"].as_str().map(str::to_owned)
}

/// Returns the changes of pods, if the scheduler issued the command.
pub(crate) fn pod_changes(command: &AppliedCommand) -> impl Iterator<Item = &WatchEvent> {
    let by_scheduler = command.agent.starts_with(scheduler::NAME);
    command
        .changes
        .iter()
        .map(AsRef::as_ref)
        .filter(move |event: &&WatchEvent| by_scheduler && &*event.object.key.resource == "pods")
}

/// Returns the pods that the command binds.
pub(crate) fn bound_pods(command: &AppliedCommand) -> impl Iterator<Item = &Object> {
    let was_pending = |event: &&WatchEvent| {
        event.before.as_ref().is_some_and(|before| node_of(before).is_empty())
    };
    pod_changes(command)
        .filter(was_pending)
        .map(|event| &*event.object)
        .filter(|pod| !node_of(pod).is_empty())
}

/// Returns the changes that delete a pod or begin its deletion.
pub(crate) fn victims(command: &AppliedCommand) -> impl Iterator<Item = &WatchEvent> {
    pod_changes(command).filter(|event| {
        event.event_type == EventType::Deleted || event.object.facet.deleting.is_some()
    })
}

/// Returns the coverage counters of the scheduler.
pub(super) fn count(commands: &[AppliedCommand]) -> [(&'static str, u64); 2] {
    let binds_group = |command: &&AppliedCommand| bound_pods(command).count() > 1;
    [
        ("pods preempted", commands.iter().flat_map(victims).count() as u64),
        ("pod groups bound", commands.iter().filter(binds_group).count() as u64),
    ]
}
