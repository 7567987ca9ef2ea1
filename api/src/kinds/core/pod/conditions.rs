//! The condition types of a pod (Kubernetes: `PodConditionType`).
use crate::kinds::conditions::{StatusCondition, put, replace};
use model::revision::Millis;
use serde_json::Value;

/// The pod is bound to a node.
pub const POD_SCHEDULED: &str = "PodScheduled";
/// The sandbox and its network exist.
pub const POD_READY_TO_START_CONTAINERS: &str = "PodReadyToStartContainers";
/// The init containers have completed.
pub const INITIALIZED: &str = "Initialized";
/// All containers are ready.
pub const CONTAINERS_READY: &str = "ContainersReady";
/// All containers and readiness gates are ready, so Services send traffic to the pod.
pub const POD_READY: &str = "Ready";
/// The pod is terminated for an external reason, such as an eviction (KEP-3329).
pub const DISRUPTION_TARGET: &str = "DisruptionTarget";
/// The node cannot grant a resize, or not yet.
pub const POD_RESIZE_PENDING: &str = "PodResizePending";
/// The node has accepted a resize, but has not finished applying it.
pub const POD_RESIZE_IN_PROGRESS: &str = "PodResizeInProgress";
/// A restart rule restarts all containers, and they have not begun to start again (KEP-5532).
pub const ALL_CONTAINERS_RESTARTING: &str = "AllContainersRestarting";

/// The message of `PodScheduled` while a pod has scheduling gates.
pub const GATED_MESSAGE: &str = "Scheduling is blocked due to non-empty scheduling gates";

/// Sets `PodScheduled` on a new pod, if it has scheduling gates (KEP-3521).
pub(super) fn mark_if_gated(pod: &mut Value, now: Millis) {
    if pod["spec"]["schedulingGates"].get(0).is_some() {
        let gated = StatusCondition {
            kind: POD_SCHEDULED,
            status: "False",
            reason: "SchedulingGated",
            message: GATED_MESSAGE,
        };
        replace(pod, gated, now, None);
    }
}

/// Sets `PodScheduled` on a pod that is being bound.
pub fn mark_scheduled(pod: &mut Value, now: Millis) {
    replace(
        pod,
        StatusCondition { kind: POD_SCHEDULED, status: "True", reason: "", message: "" },
        now,
        None,
    );
}

/// Sets `DisruptionTarget` on a pod that a controller deletes.
pub fn mark_disrupted(pod: &mut Value, reason: &str, message: &str, now: Millis) {
    put(
        pod,
        StatusCondition { kind: DISRUPTION_TARGET, status: "True", reason, message },
        now,
        false,
    );
}
