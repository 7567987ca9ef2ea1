//! Rutter deletes no Node whose machine exists, however stale or incomplete the cloud's lists are.
//! A request for a machine that the cloud has never confirmed may be withdrawn.
use crate::adapters::cloud::CloudMachine;
use crate::evidence::Evidence;
use crate::evidence::counterexample::{Counterexample, WithOnset as _};
use api::cloud::{GROUP_LABEL, InstanceRecord};
use control::cloud_manager::SCALER_AGENT;
use model::watch_event::EventType;

pub(super) fn check(evidence: &Evidence) -> Result<(), Counterexample> {
    let Some(cloud) = &evidence.cloud else { return Ok(()) };
    let own = evidence.commands.iter().filter(|command| {
        command.actor.starts_with("system:controller:") || &*command.agent == SCALER_AGENT
    });
    for event in own.flat_map(|command| &command.changes) {
        let node = &event.object;
        if event.event_type != EventType::Deleted || &*node.key.resource != "nodes" {
            continue;
        }
        // A late call may create a machine for a withdrawn request. It is deleted again.
        let record = InstanceRecord::of(&node.value()).unwrap_or_default();
        let is_added = node.facet.label(GROUP_LABEL).is_some() || !record.group.is_empty();
        let lives = |machine: &&CloudMachine| {
            *machine.instance.node_name == *node.key.name
                && machine.ended.is_none_or(|(after, _)| after >= event.revision)
                && (machine.instance.group.is_empty()
                    || is_added && machine.instance.id == record.id)
        };
        if let Some(machine) = cloud.machines.iter().find(lives) {
            let name = &node.key.name;
            let id = &machine.instance.id;
            let revision = event.revision;
            return Err(format!("node {name} is deleted at revision {revision}, but {id} exists"))
                .at_revision(revision);
        }
    }
    Ok(())
}
