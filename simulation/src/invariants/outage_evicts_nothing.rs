//! While all nodes are lost, the time until their pods are evicted does not run. After such an
//! outage each pod has its whole toleration again, so the first node that returns evicts nothing.
use crate::evidence::Evidence;
use crate::evidence::counterexample::{Counterexample, WithOnset as _};
use crate::evidence::scheduling::node_of;
use crate::workloads::placements::TAINT;
use api::kinds::conditions::is_true;
use api::typed::core_v1::{Node, Pod, Toleration};
use model::revision::Millis;
use model::watch_event::{EventType, WatchEvent};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// A shorter outage may end before a leader has acted on it, because members have faults too.
const OUTAGE_MIN: Duration = Duration::from_secs(120);
/// The time of a taint is rounded down to seconds.
const ROUNDING: Duration = Duration::from_secs(1);

pub(super) fn check(evidence: &Evidence) -> Result<(), Counterexample> {
    let mut is_ready = BTreeMap::new();
    // The nodes that a client has tainted. Its taint evicts pods whatever the other nodes do.
    let mut tainted = BTreeSet::new();
    let mut outage_began: Option<Millis> = None;
    // The latest time at which a long outage is known to have lasted.
    let mut outage_until = None;
    let reference = &evidence.members.reference;
    for event in &reference.events {
        if outage_began.is_some_and(|began| event.time >= began + OUTAGE_MIN) {
            outage_until = Some(event.time);
        }

        let key = &event.object.key;
        if &*key.resource == Node::RESOURCE {
            if event.event_type == EventType::Deleted {
                is_ready.remove(key);
            } else {
                is_ready.insert(key, is_true(&event.object.value(), "Ready"));
            }
            if event.object.mentions(&["spec", "taints"], TAINT) {
                tainted.insert(&*key.name);
            }
            let are_all_lost = !is_ready.is_empty() && !is_ready.values().any(|ready| *ready);
            outage_began = are_all_lost.then(|| outage_began.unwrap_or(event.time));
        } else if let Some(until) = outage_until
            && let Some(toleration) = toleration_of_evicted_pod(event)
            && !tainted.contains(node_of(&event.object))
            && (until..until + toleration.saturating_sub(ROUNDING)).contains(&event.time)
        {
            let waited = event.time.since(until);
            return Err(format!(
                "{key} tolerates {toleration:?}, but was evicted {waited:?} after an outage"
            ))
            .at_revision(event.revision);
        }
    }
    Ok(())
}

/// Returns the pod's shortest toleration if this event evicts it for a taint.
fn toleration_of_evicted_pod(event: &WatchEvent) -> Option<Duration> {
    let conditions = Pod::FIELD.status().conditions();
    if event.before.as_ref()?.facet.deleting.is_some()
        || !event.object.mentions(&conditions, "DeletionByTaintManager")
    {
        return None;
    }
    let pod = event.object.value();
    let tolerations = Pod::new(&pod).spec().tolerations().iter();
    let seconds = tolerations.filter_map(Toleration::toleration_seconds).min();
    let seconds = seconds.unwrap_or(controllers::limits::EVICTION_SECONDS);
    Some(Duration::from_secs(seconds.max(0).unsigned_abs()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::invariants::api_example::{LogBuilder, node, pod};
    use serde_json::json;
    use std::sync::Arc;

    #[test]
    fn an_eviction_soon_after_an_outage_is_found() {
        let mut ready = node("n1", json!({}));
        ready["status"]["conditions"] = json!([{"type": "Ready", "status": "True"}]);
        let mut evicted = pod("a", "n2", 1);
        evicted["status"]["conditions"] = json!([{"reason": "DeletionByTaintManager"}]);
        let mut evidence = LogBuilder::default()
            .put("s", "pods", pod("a", "n2", 1))
            .put("s", "nodes", node("n1", json!({})))
            .put("s", "nodes", ready)
            .put("s", "pods", evicted)
            .build();

        for (evicted_at, is_allowed) in [(450, false), (700, true)] {
            let events = evidence.members.reference.events.iter_mut();
            for (event, second) in events.zip([0, 0, 400, evicted_at]) {
                Arc::make_mut(event).time = Millis(second * 1_000);
            }
            assert_eq!(
                check(&evidence).map_err(|found| found.text_at_revision(4)).is_ok(),
                is_allowed
            );
        }
    }
}
