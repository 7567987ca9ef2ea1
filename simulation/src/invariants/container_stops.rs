//! An agent stops a container only after a change of its pod has given a reason, and leaves a
//! deleted pod its grace period. So a restart of the agent or a lost session disturbs no container.
use crate::adapters::machine::StopRequest;
use crate::evidence::Evidence;
use crate::evidence::counterexample::{Counterexample, Onset, Timeline, WithOnset as _, earliest};
use crate::evidence::pods::{begins_deletion, has_ended};
use crate::workloads::FORGED_NAMESPACE;
use model::object::Object;
use model::watch_event::{EventType, WatchEvent};
use std::collections::BTreeMap;
use std::time::Duration;

/// The words in a pod's spec that let the agent stop a container by itself.
const OWN_REASONS: &str = "activeDeadlineSeconds ephemeral-storage initContainers livenessProbe \
    postStart restartPolicyRules sizeLimit startupProbe";

pub(super) fn check(evidence: &Evidence) -> Result<(), Counterexample> {
    // The log need not show a shutdown, an eviction, or a deletion that a recovery has lost.
    let lacks_history = evidence.recovery.is_some() || evidence.members.reference.begun.1 > 0;
    if lacks_history || evidence.has_shutdowns || evidence.lives.iter().any(|run| run.is_hog) {
        return Ok(());
    }
    let mut changes: BTreeMap<String, Vec<&WatchEvent>> = BTreeMap::new();
    // A Node that registers again can get another pod range, and then replaces its sandboxes.
    let mut node_deletions: Vec<&WatchEvent> = Vec::new();
    for event in &evidence.members.reference.events {
        match &*event.object.key.resource {
            "pods" => changes.entry(event.object.uid.to_string()).or_default().push(event),
            "nodes" if event.event_type == EventType::Deleted => node_deletions.push(event),
            _ => {}
        }
    }

    let timeline = Timeline::of(&evidence.members);
    let justifies = |event: &WatchEvent, stop: &StopRequest| {
        let Some(grace) = grace_after(event) else { return false };
        let time = timeline.resolve(Onset::Revision(event.revision)).nanos.unwrap_or(0);
        // A tenth of the grace period allows for the drift of the node's clock.
        time <= stop.time && Duration::from_nanos(stop.time - time) + stop.grace >= grace / 10 * 9
    };
    let mut results = Vec::new();
    for run in &evidence.lives {
        let Some(events) = changes.get(&run.uid) else { continue };
        for stop in &run.stops {
            if !node_deletions.iter().chain(events).rev().any(|event| justifies(event, stop)) {
                let text = format!("{} is stopped within {:?} for no reason", run.pod, stop.grace);
                results.push(Err(text).at_time(stop.time));
            }
        }
    }
    earliest(&evidence.members, results)
}

/// Returns the time that containers must get to stop, or `None` if the event is no reason for that.
fn grace_after(event: &WatchEvent) -> Option<Duration> {
    let pod = &event.object;
    let grace = |pod: &Object| pod.value_at(&["metadata", "deletionGracePeriodSeconds"]).as_u64();
    let is_reason = match &event.before {
        _ if event.event_type == EventType::Deleted || has_ended(pod) => true,
        _ if begins_deletion(event) => return Some(Duration::from_secs(grace(pod).unwrap_or(0))),
        Some(old) => old.facet.generation != pod.facet.generation || grace(old) != grace(pod),
        None => {
            &*pod.key.namespace == FORGED_NAMESPACE
                || OWN_REASONS.split(' ').any(|word| pod.mentions(&["spec"], word))
        }
    };
    is_reason.then_some(Duration::ZERO)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::adapters::machine::ContainerRun;
    use crate::invariants::api_example::{LogBuilder, pod, uid};

    #[test]
    fn an_unchanged_pod_must_not_be_stopped() {
        let mut evidence = LogBuilder::default().put("a", "pods", pod("p", "n1", 1)).build();
        let uid = uid(&evidence, "pods", "d", "p");
        evidence.lives.push(ContainerRun { uid, ..ContainerRun::default() });
        assert_eq!(check(&evidence), Ok(()));
        evidence.lives[0].stops.push(StopRequest { time: 1, grace: Duration::ZERO });
        assert!(check(&evidence).is_err());
    }
}
