//! Why and when the node ends a pod, and which pod it evicts when a resource is low (kubelet:
//! `pkg/kubelet/eviction`). Pure.
//!
//! A kubelet evicts every pod of lower priority before the one that uses most, and all pods if
//! another program has filled the disk. That frees nothing, so small pods are spared here.
//!
//! Claims are measured on the disk, and not through their pods. So their data protects other pods
//! also after the writer's eviction or the agent's restart, without any saved state. The size of a
//! local claim counts only under pressure. Enforcing it always would stop databases that have
//! outgrown it, and would walk large trees all the time.
use crate::limits::{EVICTION_GROWTH_SHARE_MIN, EVICTION_SHARE_MIN, EVICTION_WAIT_STEP};
use api::typed::core_v1::PodStatus;
use model::revision::Millis;
use std::cmp::Reverse;
use std::time::Duration;

/// The reasons in the status of a pod that its node has ended.
pub const EVICTED: &str = "Evicted";
pub const TERMINATED: &str = "Terminated";

/// The node's decision to end a pod.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Eviction {
    pub cause: EvictionCause,
    pub message: String,
    /// The time of the decision. A pod that has completed earlier keeps its result.
    pub at: Millis,
    /// Hooks and stop signals wait until this time.
    pub stop_at: Millis,
    /// The grace period ends at this time at the latest.
    pub kill_at: Millis,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum EvictionCause {
    /// The pod has exceeded its own limit, so its failure is no disruption.
    StorageLimit,
    /// The volumes or security settings of the pod can be read in more than one way.
    AmbiguousSpec,
    /// A NetworkPolicy selects the pod, and the node cannot enforce it.
    UnenforcedPolicy,
    Pressure,
    Shutdown,
}

impl EvictionCause {
    /// Returns whether the pod ends for a reason that is not its own, which a Job may ignore.
    #[must_use]
    pub fn is_disruption(self) -> bool {
        matches!(self, Self::Pressure | Self::Shutdown)
    }
}

impl Eviction {
    /// Returns an eviction without a grace period.
    #[must_use]
    pub fn immediate(cause: EvictionCause, message: String, now: Millis) -> Self {
        Self { cause, message, at: now, stop_at: Millis::EPOCH, kill_at: now }
    }

    /// Returns the eviction that an earlier agent has reported. A stored `DisruptionTarget` stays
    /// without being reported again.
    #[must_use]
    pub fn reported(status: PodStatus<'_>) -> Option<Self> {
        let cause = match status.reason() {
            EVICTED => EvictionCause::StorageLimit,
            TERMINATED => EvictionCause::Shutdown,
            _ => return None,
        };
        Some(Self::immediate(cause, status.message().to_owned(), Millis::EPOCH))
    }

    #[must_use]
    pub fn reason(&self) -> &'static str {
        if self.cause == EvictionCause::Shutdown { TERMINATED } else { EVICTED }
    }
}

/// The removal of the containers, logs and volumes of a pod whose object still exists.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum DataRemoval {
    #[default]
    NotWanted,
    Wanted,
    /// From now on, the status shows the containers as they were last observed.
    Begun,
    Done,
}

/// A pod's use of the resource that is low.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Consumer {
    pub uid: String,
    pub used: u64,
    /// The part of `used` that was added during the shortage.
    pub growth: u64,
    /// With at most this usage, the claims of others explain the shortage better than the pod.
    pub spared_up_to: u64,
    pub requested: u64,
    pub priority: i64,
    pub remedy: Remedy,
}

/// What the node can do about a pod.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Remedy {
    /// The pod has ended.
    RemoveData,
    Evict,
    /// The pod is critical, or is being removed already.
    None,
}

/// The state of the resource that is low, on the whole machine.
#[derive(Clone, Copy, Debug)]
pub struct Scarcity {
    pub threshold: u64,
    pub available: u64,
    /// The used amount, which includes other programs and the pods of other agents.
    pub used: u64,
    /// How much less is available than at the beginning of the shortage.
    pub lost: u64,
    pub lasted: Duration,
}

#[derive(Debug, PartialEq, Eq)]
pub enum Choice<'a> {
    Remove(&'a Consumer),
    /// A pod must go unless the shortage ends soon. Another agent may have a larger pod.
    Wait,
    Nobody,
}

/// Chooses the pod that must go.
///
/// The order is the kubelet's: pods that exceed their request, then the lowest priority, then the
/// largest excess. Unlike the kubelet, it evicts at once only if a pod evidently causes the
/// shortage, and otherwise only if evictions can end it.
#[must_use]
pub fn choose<'a>(consumers: &'a [Consumer], scarcity: &Scarcity) -> Choice<'a> {
    // Unless one pod has most of what is used, a pod that is quickly taking the rest goes first.
    let dominates = |consumer: &Consumer| consumer.used > scarcity.used / 2;
    if !consumers.iter().any(dominates) {
        let growing = consumers.iter().filter(|consumer| is_exhausting(consumer, scarcity));
        if let Some(first) = growing.min_by_key(|consumer| rank(consumer)) {
            return Choice::Remove(first);
        }
    }

    // Evicting a small pod would free next to nothing, so only large ones are candidates.
    let mut candidates = large_consumers(consumers, scarcity.threshold);
    candidates.retain(|consumer| dominates(consumer) || consumer.used > consumer.spared_up_to);
    let Some(first) = candidates.iter().copied().min_by_key(|consumer| rank(consumer)) else {
        return Choice::Nobody;
    };
    if first.remedy == Remedy::RemoveData || candidates.iter().copied().any(dominates) {
        return Choice::Remove(first);
    }

    // No pod is evidently the cause. If even all candidates together cannot end the shortage, as
    // when another program has filled the disk, none is evicted.
    let amounts = || candidates.iter().map(|consumer| consumer.used);
    if amounts().fold(scarcity.available, u64::saturating_add) < scarcity.threshold {
        return Choice::Nobody;
    }

    // Another agent on this machine may have a larger pod. The smaller this agent's largest pod is,
    // the longer it waits: one step for half of what is used, and three for an eighth.
    let halvings = (scarcity.used / amounts().fold(1, u64::max)).max(1).ilog2();
    if scarcity.lasted < EVICTION_WAIT_STEP * halvings {
        Choice::Wait
    } else {
        Choice::Remove(first)
    }
}

/// Returns the key by which pods are removed, the smallest first. The data of an ended pod goes
/// before any running pod.
fn rank(consumer: &Consumer) -> (Remedy, bool, i64, Reverse<i128>) {
    let excess = i128::from(consumer.used) - i128::from(consumer.requested);
    (consumer.remedy, excess <= 0, consumer.priority, Reverse(excess))
}

/// Returns whether half of the threshold is gone, and the pod's growth beyond its request has taken
/// much.
fn is_exhausting(consumer: &Consumer, scarcity: &Scarcity) -> bool {
    let taken =
        consumer.growth.min(consumer.used.saturating_sub(consumer.requested)).min(scarcity.lost);
    consumer.remedy != Remedy::None
        && scarcity.available < scarcity.threshold / 2
        && taken > scarcity.threshold / EVICTION_SHARE_MIN
        && taken > scarcity.lost / EVICTION_GROWTH_SHARE_MIN
}

/// Returns the pods that can be removed, except those whose share is negligible.
fn large_consumers(consumers: &[Consumer], threshold: u64) -> Vec<&Consumer> {
    let measures: [fn(&Consumer) -> u64; 2] =
        [|consumer| consumer.used.saturating_sub(consumer.requested), |consumer| consumer.used];
    let share = measures.into_iter().find(|share| {
        consumers.iter().map(share).fold(0, u64::saturating_add) > threshold / EVICTION_SHARE_MIN
    });
    let Some(share) = share else { return Vec::new() };

    let largest = consumers.iter().map(share).fold(0, u64::max);
    consumers
        .iter()
        .filter(|consumer| {
            consumer.remedy != Remedy::None && share(consumer) > largest / EVICTION_SHARE_MIN
        })
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    const SCARCITY: Scarcity =
        Scarcity { threshold: 100, available: 90, used: 10_000, lost: 0, lasted: Duration::MAX };

    #[test]
    fn a_pod_goes_at_once_only_if_it_evidently_causes_the_shortage() {
        // The pod's usage and growth, what is available and was lost, and the shortage's seconds.
        for (used, growth, available, lost, seconds, expected) in [
            (6_000, 0, 90, 0, 0, "remove"),
            (4_000, 0, 90, 0, 9, "wait"),
            (4_000, 0, 90, 0, 10, "remove"),
            (200, 0, 90, 0, 49, "wait"),
            (200, 0, 90, 0, 50, "remove"),
            (50, 0, 10, 80, 9_999, "nobody"),
            (200, 60, 30, 60, 1, "remove"),
            (200, 20, 70, 20, 1, "wait"),
            (200, 15, 10, 80, 1, "wait"),
        ] {
            let pods = [Consumer {
                uid: "a".into(),
                used,
                growth,
                spared_up_to: 0,
                requested: 0,
                priority: 0,
                remedy: Remedy::Evict,
            }];
            let lasted = Duration::from_secs(seconds);
            let found = match choose(&pods, &Scarcity { available, lost, lasted, ..SCARCITY }) {
                Choice::Remove(_) => "remove",
                Choice::Wait => "wait",
                Choice::Nobody => "nobody",
            };
            assert_eq!(found, expected, "{used} {growth} {seconds}");
        }
    }

    #[test]
    fn the_kubelets_order_decides_among_the_pods_that_use_much() {
        use Remedy::{Evict, RemoveData};
        // Each pod has its usage, request, priority and remedy. The threshold is 100.
        let table: [(&[(u64, u64, i64, Remedy)], Option<&str>); 9] = [
            (&[(500, 0, 0, Evict), (900, 0, 0, Evict)], Some("1")),
            (&[(500, 0, 0, Evict), (900, 500, 0, Evict)], Some("0")),
            (&[(500, 0, 0, Evict), (900, 0, 1, Evict)], Some("0")),
            (&[(9_000, 9_000, 0, Evict), (50, 0, 1, Evict)], Some("1")),
            (&[(50, 0, 0, Evict), (900, 0, 1, Evict)], Some("1")),
            (&[(50, 0, 0, Evict), (900, 0, 1, Remedy::None)], None),
            (&[(200, 0, 1, RemoveData), (900, 0, 0, Evict)], Some("0")),
            (&[(4, 0, 0, Evict), (5, 0, 0, Evict)], None),
            (&[(4, 0, 0, Evict), (900, 1_000, 0, Evict)], Some("1")),
        ];
        for (pods, expected) in table {
            let consumer = |(index, &(used, requested, priority, remedy)): (usize, _)| Consumer {
                uid: index.to_string(),
                used,
                growth: 0,
                spared_up_to: 0,
                requested,
                priority,
                remedy,
            };
            let consumers: Vec<_> = pods.iter().enumerate().map(consumer).collect();
            let found = match choose(&consumers, &SCARCITY) {
                Choice::Remove(one) => Some(one.uid.as_str()),
                Choice::Wait | Choice::Nobody => None,
            };
            assert_eq!(found, expected, "{pods:?}");
        }
    }
}
