//! Prefers nodes that already have the pod's images (upstream: `ImageLocality`).
use super::cycle::{Candidate, Cycle};
use crate::limits::SCORE_MAX;

/// A node with fewer bytes of the pod's images scores 0. The value is that of kube-scheduler.
const BYTES_MIN: i64 = 23 << 20;
/// This many bytes for each container give the best score.
const CONTAINER_BYTES_MAX: i64 = 1_000 << 20;

/// Scores each node by the bytes of the pod's images that it has. An image counts in proportion to
/// the nodes that have it, so that the first such node does not attract all pods.
pub(super) fn score(
    Cycle { cluster, class, .. }: Cycle<'_>,
    candidates: &[Candidate<'_>],
    scores: &mut Vec<i64>,
) {
    let bytes_max = CONTAINER_BYTES_MAX * class.template.containers.max(1) as i64;
    scores.extend(candidates.iter().map(|candidate| {
        let present = class.template.images.iter().filter_map(|image| {
            let bytes = *candidate.node.info.images.get(image)? as f64;
            let share =
                *cluster.summary.images.get(image)? as f64 / cluster.summary.node_count as f64;
            Some((bytes * share) as i64)
        });
        let bytes = present.fold(0, i64::saturating_add).clamp(BYTES_MIN, bytes_max);
        (bytes - BYTES_MIN) * SCORE_MAX / (bytes_max - BYTES_MIN)
    }));
}
