//! Computes a StatefulSet's status, which `kubectl rollout status` reads: replica counts and
//! revisions.
use crate::framework::controller_revisions::History;
use crate::framework::objects::without_zeros;
use api::typed::apps_v1::StatefulSet;
use serde_json::{Value, json};

/// Pod counts. Terminating pods count as neither current nor updated.
#[derive(Clone, Copy, Debug)]
pub(super) struct StatefulSetCounts {
    pub(super) wanted: u64,
    pub(super) replicas: usize,
    pub(super) ready: usize,
    pub(super) available: usize,
    pub(super) current: usize,
    pub(super) updated: usize,
}

/// Sets the status. When all pods of a rolling update are updated and ready, the update revision
/// becomes the current revision.
pub(super) fn put(value: &mut Value, counts: StatefulSetCounts, history: &History, rolls: bool) {
    let all = usize::try_from(counts.wanted).ok();
    let complete = rolls
        && [counts.updated, counts.ready, counts.replicas].iter().all(|count| Some(*count) == all);
    let (current, count) = if complete {
        (history.update(), counts.updated)
    } else {
        (history.current(), counts.current)
    };
    let set = StatefulSet::new(value);
    let status = json!({
        "replicas": counts.replicas, "readyReplicas": counts.ready,
        "availableReplicas": counts.available, "currentReplicas": count,
        "updatedReplicas": counts.updated, "currentRevision": current,
        "updateRevision": history.update(),
        "observedGeneration": set.metadata().generation().unwrap_or(0),
        "collisionCount": set.status().collision_count().unwrap_or(0),
    });
    let conditions = set.status().conditions().as_slice().to_vec();
    let optional = ["readyReplicas", "currentReplicas", "updatedReplicas"];
    StatefulSet::FIELD.status().set(value, without_zeros(status, &optional));
    StatefulSet::FIELD.status().conditions().set_items(value, conditions);
}
