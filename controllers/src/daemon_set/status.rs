//! Computes the counts in a DaemonSet's status, which `kubectl rollout status` reads. Conditions
//! are left unchanged.
use super::nodes::Nodes;
use super::strategy::UpdateStrategy;
use crate::framework::fields::set_nonzero;
use api::typed::apps_v1::DaemonSet;
use serde_json::Value;

#[derive(Clone, Copy, Debug, Default)]
struct DaemonCounts {
    desired: i64,
    current: i64,
    misscheduled: i64,
    ready: i64,
    available: i64,
    updated: i64,
}

/// Counts the nodes by the state of their pod. Only the oldest pod of each node counts.
fn count(nodes: &Nodes, strategy: &UpdateStrategy) -> DaemonCounts {
    let mut counts = DaemonCounts::default();
    for node in nodes.values().filter(|node| node.fit.is_some()) {
        // A bind queues no decision, so it must not change which pod counts.
        let first = node.pods.iter().min_by_key(|pod| (pod.object.created, &pod.object.key));
        if !node.runs() {
            counts.misscheduled += i64::from(first.is_some());
            continue;
        }
        counts.desired += 1;
        let Some(pod) = first else { continue };
        counts.current += 1;
        counts.ready += i64::from(pod.ready.is_some() && !pod.finished());
        counts.available += i64::from(strategy.available(pod));
        counts.updated += i64::from(strategy.updated(pod));
    }
    counts
}

/// Sets the counts and keeps the other status fields.
pub(super) fn put(value: &mut Value, nodes: &Nodes, strategy: &UpdateStrategy) {
    let counts = count(nodes, strategy);
    let generation = DaemonSet::new(value).metadata().generation().unwrap_or(0);

    let status = DaemonSet::FIELD.status();
    status.current_number_scheduled().set(value, counts.current);
    status.number_misscheduled().set(value, counts.misscheduled);
    status.desired_number_scheduled().set(value, counts.desired);
    status.number_ready().set(value, counts.ready);
    set_nonzero(status.updated_number_scheduled(), value, counts.updated);
    set_nonzero(status.number_available(), value, counts.available);
    set_nonzero(status.number_unavailable(), value, counts.desired - counts.available);
    set_nonzero(status.observed_generation(), value, generation);
}
