//! Backoff for replacing failed pods: one second, doubling up to 15 minutes.
//!
//! Kubernetes' DaemonSet controller keeps this state in memory. Here an annotation on each pod
//! counts the earlier failures, and the delay starts at the pod's creation.
use crate::framework::pods::Pod;
use crate::limits::{FAILED_POD_WAIT_FIRST_MILLIS, FAILED_POD_WAIT_MAX_MILLIS};
use api::unstructured::{annotation, set, unset};
use model::revision::Millis;
use serde_json::Value;

/// The number of consecutive failures before this pod.
const ANNOTATION: &str = "rutter.dev/failed-before";

/// Returns how many pods failed before this one. A pod older than twice the maximum delay resets
/// the count.
pub(crate) fn earlier_failures(pod: &Pod, now: Millis) -> u32 {
    let held = now.0.saturating_sub(pod.object.created.0) > 2 * FAILED_POD_WAIT_MAX_MILLIS;
    if held { 0 } else { annotation(&pod.object.value(), ANNOTATION).parse().unwrap_or(0) }
}

/// Returns when a failed pod may be replaced, given `before` earlier failures.
pub(crate) fn due(pod: &Pod, before: u32) -> Millis {
    Millis(pod.object.created.0.saturating_add(delay_millis(before)))
}

/// Records the failure count on a new pod or its template. Zero removes the annotation.
pub(crate) fn record(pod: &mut Value, failures: u32) {
    match failures {
        0 => unset(pod, &["metadata", "annotations", ANNOTATION]),
        failures => set(pod, &["metadata", "annotations", ANNOTATION], failures.to_string()),
    }
}

/// Returns the delay in milliseconds.
fn delay_millis(failures: u32) -> u64 {
    match failures {
        0 => 0,
        more => FAILED_POD_WAIT_FIRST_MILLIS
            .saturating_mul(1 << (more - 1).min(32))
            .min(FAILED_POD_WAIT_MAX_MILLIS),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn waits_double_to_a_quarter_of_an_hour() {
        let waits: Vec<u64> = (0..13).map(|failures| delay_millis(failures) / 1_000).collect();
        assert_eq!(waits, [0, 1, 2, 4, 8, 16, 32, 64, 128, 256, 512, 900, 900]);
        assert_eq!(delay_millis(u32::MAX), FAILED_POD_WAIT_MAX_MILLIS);
    }
}
