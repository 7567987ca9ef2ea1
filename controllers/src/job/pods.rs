//! A Job's pods: their state, and the finalizer that marks them as not yet counted.
use super::indexes;
use crate::framework::pods::PodSummary;
use crate::framework::writes::has_finalizer;
use api::typed::PodPhase;
use api::typed::core_v1::{ContainerStatus, Pod, PodStatus};
use model::object::Object;
use serde_json::Value;
use std::sync::Arc;

/// The finalizer of pods that are not counted yet.
pub(super) const TRACKING: &str = "batch.kubernetes.io/job-tracking";

/// One pod of a Job.
#[derive(Clone, Debug)]
pub(super) struct JobPod {
    pub(super) pod: PodSummary,
    /// Whether the pod has the tracking finalizer, and so is not counted yet.
    pub(super) tracked: bool,
    pub(super) index: Option<usize>,
}

/// Whether `pod` has the tracking finalizer.
pub(super) fn tracked(pod: &Object) -> bool {
    has_finalizer(pod, TRACKING)
}

/// Adds the tracking finalizer.
pub(super) fn track(pod: &mut Value) {
    if !Pod::new(pod).metadata().finalizers().contains(TRACKING) {
        Pod::FIELD.metadata().finalizers().push(pod, TRACKING);
    }
}

impl JobPod {
    pub(super) fn read(object: &Arc<Object>) -> Self {
        Self { pod: PodSummary::read(object), tracked: tracked(object), index: indexes::of(object) }
    }

    pub(super) fn succeeded(&self) -> bool {
        self.pod.phase == PodPhase::Succeeded
    }

    /// Whether the pod counts as failed. A terminating pod does, because it may never report a
    /// result. With `only_failed` (`podReplacementPolicy: Failed`), this applies only to
    /// terminating pods that are still pending.
    pub(super) fn failed(&self, only_failed: bool) -> bool {
        let terminating = self.pod.object.facet.deleting.is_some() && !self.succeeded();
        self.pod.phase == PodPhase::Failed
            || (terminating && (!only_failed || self.pod.phase == PodPhase::Pending))
    }

    /// Whether the pod's deletion has begun and its containers have not all ended.
    pub(super) fn terminating(&self) -> bool {
        self.pod.object.facet.deleting.is_some() && !self.pod.finished()
    }

    /// The total restart count of the pod's containers.
    pub(super) fn restarts(&self) -> i64 {
        let status = Pod::FIELD.status().decode(&self.pod.object);
        let status = PodStatus::new(&status);
        let containers = status.init_container_statuses().iter().chain(status.container_statuses());
        containers.filter_map(ContainerStatus::restart_count).sum()
    }

    /// Ranks pods for scaling down. Pods with the least progress rank lowest and are deleted first.
    pub(super) fn deletion_rank(&self) -> impl Ord + use<> {
        let pod = &self.pod;
        let younger = std::cmp::Reverse((pod.object.created, pod.object.key.clone()));
        (!pod.node.is_empty(), pod.phase == PodPhase::Running, pod.ready.is_some(), younger)
    }
}
