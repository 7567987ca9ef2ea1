//! A volume for one writer is never mounted on two machines (Kubernetes: `ReadWriteOnce`). An
//! operator who deletes a Node declares that its machine is off, so its mounts do not count.
use crate::adapters::volume_plugin::MountEvent;
use crate::evidence::Evidence;
use crate::evidence::counterexample::{Counterexample, WithOnset as _};
use model::watch_event::EventType;
use std::collections::BTreeSet;

pub(super) fn check(evidence: &Evidence) -> Result<(), Counterexample> {
    let changes = evidence.commands.iter().flat_map(|command| &command.changes);
    let deleted: BTreeSet<&str> = changes
        .filter(|event| event.event_type == EventType::Deleted)
        .filter(|event| &*event.object.key.resource == "nodes")
        .map(|event| &*event.object.key.name)
        .collect();

    let mut current: BTreeSet<(&str, &str)> = BTreeSet::new();
    let events = evidence.mounts.iter().filter(|event| !deleted.contains(&*event.node));
    for MountEvent { time, node, volume, mounted } in events {
        current.remove(&(volume.as_str(), node.as_str()));
        if !mounted {
            continue;
        }
        if let Some((_, other)) = current.iter().find(|(name, _)| name == volume) {
            return Err(format!("volume {volume} was mounted on {node} while {other} had it"))
                .at_time(*time);
        }
        current.insert((volume, node));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_second_mount_is_found() {
        let run = |events: &[(&str, bool)]| {
            let event = |(time, &(node, mounted)): (u64, &(&str, bool))| MountEvent {
                time,
                node: node.into(),
                volume: "v".into(),
                mounted,
            };
            check(&Evidence {
                mounts: (1..).zip(events).map(event).collect(),
                ..Evidence::default()
            })
        };
        assert_eq!(run(&[("n1", true), ("n1", false), ("n2", true)]), Ok(()));
        assert!(
            run(&[("n1", true), ("n2", true)])
                .is_err_and(|found| found.text_at_time(2).contains("on n2"))
        );
    }
}
