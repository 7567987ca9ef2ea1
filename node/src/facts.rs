//! The facts of a pod or of the node: which thresholds are crossed, as conditions of its status.
//! Pure. `api::facts` decides when a fact begins and ends, and `agent/fact_sampler.rs` measures.
//!
//! The stored conditions are the only durable state. A member keeps the conditions that a report
//! omits, so an agent reports only the facts that it has changed itself. A restart therefore writes
//! nothing, and an outdated state file cannot bring back an old fact.
mod containers;
pub(crate) mod outputs;
#[cfg(test)]
mod tests;

pub use containers::LimitCounters;
pub(crate) use containers::{ContainerHistories, ContainerSample};

use crate::limits::{CONNTRACK_THRESHOLDS, STORAGE_THRESHOLDS};
use crate::pod::spec::Pod;
use crate::pod::storage::{self, DiskUsage, round_bytes};
use api::facts::{FactKind, FactReading, FactRecord, FactTracker};
use api::typed::core_v1::{PodCondition, PodStatus};
use model::revision::Millis;
use outputs::FollowedOutput;
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};

/// The facts of one object. It has at most one of each kind. Times are those of the wall clock.
#[derive(Debug, Default)]
pub(crate) struct FactConditions {
    trackers: BTreeMap<FactKind, FactTracker>,
    /// The facts that this agent has begun or ended.
    changed: BTreeSet<FactKind>,
}

impl FactConditions {
    /// Continues the facts that an earlier agent has left in the stored `status.conditions`.
    pub(crate) fn adopt(&mut self, conditions: &Value) {
        for stored in FactRecord::of_conditions(conditions) {
            if !self.changed.contains(&stored.kind) {
                self.tracker(stored.kind).adopt(stored);
            }
        }
    }

    /// Takes a reading, and returns whether the status must be reported.
    pub(crate) fn observe(&mut self, kind: FactKind, reading: FactReading, now: Millis) -> bool {
        let has_changed = self.tracker(kind).observe(reading, now);
        if has_changed {
            self.changed.insert(kind);
        }
        has_changed
    }

    /// Takes the samples of all running containers of a pod, and returns whether the status must be
    /// reported.
    pub(crate) fn observe_containers(
        &mut self,
        histories: &mut ContainerHistories,
        samples: Vec<ContainerSample>,
        now: Millis,
    ) -> bool {
        histories.add(samples, self.tracker(FactKind::ProcessKilled).record());
        let mut has_changed = false;
        for (kind, rule) in containers::RULES {
            let reading = histories.read(rule, self.tracker(kind).record());
            has_changed |= self.observe(kind, reading, now);
        }
        has_changed
    }

    /// Takes the outputs of a pod's running containers, and returns whether the status must be
    /// reported.
    pub(crate) fn observe_outputs(&mut self, outputs: &mut [FollowedOutput], now: Millis) -> bool {
        let mut has_changed = false;
        for kind in outputs::KINDS {
            let reading = outputs::read(kind, outputs, self.tracker(kind).record());
            has_changed |= self.observe(kind, reading, now);
        }
        has_changed
    }

    /// Ends all facts, because the pod has ended and is no longer measured.
    pub(crate) fn end_all(&mut self, now: Millis) {
        for (kind, tracker) in &mut self.trackers {
            if tracker.end(now) {
                self.changed.insert(*kind);
            }
        }
    }

    /// Sets the conditions in the status of a pod or a node, which have them in the same field.
    pub(crate) fn add_to(&self, status: &mut Value) {
        for record in self.changed.iter().filter_map(|kind| self.trackers[kind].record()) {
            // The status of an ended pod is a copy of an earlier one, and has the condition.
            let mut conditions = PodStatus::FIELD.conditions().items_mut(status).iter_mut();
            let existing = conditions.find(|condition| {
                FactKind::of_condition(PodCondition::new(condition).r#type()) == Some(record.kind)
            });
            match existing {
                Some(condition) => *condition = record.to_condition(),
                None => PodStatus::FIELD.conditions().push(status, record.to_condition()),
            }
        }
    }

    fn tracker(&mut self, kind: FactKind) -> &mut FactTracker {
        self.trackers.entry(kind).or_insert_with(|| FactTracker::new(kind))
    }
}

/// Reads the storage limit that the pod is closest to.
pub(crate) fn read_storage(pod: &Pod, usage: &DiskUsage) -> FactReading {
    let Some(fullest) = storage::fullest_limit(pod, usage) else { return FactReading::Low };
    STORAGE_THRESHOLDS.compare(fullest.used_bytes, fullest.limit_bytes, || {
        let used = round_bytes(fullest.used_bytes);
        let limit = round_bytes(fullest.limit_bytes);
        format!("reached {used} of the limit of {limit} for {}", fullest.subject)
    })
}

/// Reads the node's table of connections. The kernel drops new connections when it is full.
pub(crate) fn read_conntrack(used: u64, limit: u64) -> FactReading {
    CONNTRACK_THRESHOLDS.compare(used, limit, || {
        format!("reached {used} of the {limit} connections that its conntrack table can hold")
    })
}
