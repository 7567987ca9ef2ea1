//! Why and when the node ends a pod, and which pod it evicts when a resource is low (kubelet:
//! `pkg/kubelet/eviction`). Pure.
use crate::limits::EVICTION_SHARE_MIN;
use api::typed::core_v1::PodStatus;
use model::revision::Millis;
use std::cmp::Reverse;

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
    Pressure,
    Shutdown,
}

impl Eviction {
    /// An eviction without a grace period.
    #[must_use]
    pub fn immediate(cause: EvictionCause, message: String, now: Millis) -> Self {
        Self { cause, message, at: now, stop_at: Millis::EPOCH, kill_at: now }
    }

    /// The eviction that an earlier agent has reported. A stored `DisruptionTarget` stays without
    /// being reported again.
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

/// Chooses the pod that must go when less than `threshold` is available.
///
/// The order is the kubelet's: pods that exceed their request, then the lowest priority, then the
/// largest excess. Unlike the kubelet, it spares pods whose share is negligible, because evicting
/// them would not end the shortage.
#[must_use]
pub fn choose(consumers: &[Consumer], threshold: u64) -> Option<&Consumer> {
    let measures: [fn(&Consumer) -> u64; 2] =
        [|one| one.used.saturating_sub(one.requested), |one| one.used];
    let share = measures.into_iter().find(|share| {
        consumers.iter().map(share).fold(0, u64::saturating_add) > threshold / EVICTION_SHARE_MIN
    })?;
    let largest = consumers.iter().map(share).max()?;

    let candidates = consumers
        .iter()
        .filter(|one| one.remedy != Remedy::None && share(one) > largest / EVICTION_SHARE_MIN);
    candidates.min_by_key(|one| {
        let excess = i128::from(one.used) - i128::from(one.requested);
        (one.remedy, excess <= 0, one.priority, Reverse(excess))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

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
                requested,
                priority,
                remedy,
            };
            let consumers: Vec<_> = pods.iter().enumerate().map(consumer).collect();
            assert_eq!(choose(&consumers, 100).map(|one| one.uid.as_str()), expected, "{pods:?}");
        }
    }
}
