//! Counts consecutive failures of daemon pods on a node. `framework/failure_backoff.rs` computes
//! the delay.
use super::labels::hash;
use crate::framework::failure_backoff;
use crate::framework::pods::PodSummary;
use model::revision::Millis;

/// Returns how many pods failed before this one. A new template or a long-lived pod resets the
/// count.
pub(super) fn before(pod: &PodSummary, current_hash: &str, now: Millis) -> u32 {
    if hash(&pod.object) == current_hash { failure_backoff::earlier_failures(pod, now) } else { 0 }
}
