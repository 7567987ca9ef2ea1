//! A volume for one writer is never mounted on two machines (Kubernetes: `ReadWriteOnce`). An
//! operator who deletes a Node declares that its machine is off. If it is not, its mounts do not
//! count until it boots again.
use crate::adapters::volume_plugin::MountEvent;
use crate::evidence::Evidence;
use crate::evidence::counterexample::{Counterexample, WithOnset as _};
use crate::evidence::pods::deletions;
use crate::world::clock::Nanos;
use std::collections::{BTreeMap, BTreeSet};

pub(super) fn check(evidence: &Evidence) -> Result<(), Counterexample> {
    let deleted = deletions(evidence, "nodes").map(|(node, time)| (&*node.key.name, time));
    let last_deletions: BTreeMap<&str, Nanos> = deleted.collect();
    let was_declared_off = |event: &MountEvent| {
        last_deletions.get(&*event.node).is_some_and(|deletion| event.booted <= *deletion)
    };

    let mut current: BTreeSet<(&str, &str)> = BTreeSet::new();
    for event in &evidence.mounts {
        let MountEvent { time, node, volume, mounted, .. } = event;
        current.remove(&(volume.as_str(), node.as_str()));
        if !mounted || was_declared_off(event) {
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
                booted: 0,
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
