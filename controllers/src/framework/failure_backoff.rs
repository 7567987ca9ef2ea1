//! Backoff for replacing failed pods: one second, doubling up to 15 minutes.
//!
//! Kubernetes' DaemonSet controller keeps this state in memory. Here an annotation on each pod
//! counts the earlier failures, and the delay starts at the pod's creation.
use crate::framework::pods::PodSummary;
use crate::limits::{FAILED_POD_WAIT_FIRST, FAILED_POD_WAIT_MAX};
use api::typed::core_v1::Pod;
use api::unstructured::annotation;
use model::backoff::doubling;
use model::revision::Millis;
use serde_json::Value;
use std::time::Duration;
use store::view::View;

/// The annotation of a pod with the number of consecutive failures before that pod.
const ANNOTATION: &str = "rutter.dev/failed-before";

/// Returns how many pods failed before this one. A pod older than twice the maximum delay resets
/// the count.
pub(crate) fn earlier_failures(pod: &PodSummary, now: Millis) -> u32 {
    let age = Duration::from_millis(now.0.saturating_sub(pod.object.created.0));
    let long_lived = age > 2 * FAILED_POD_WAIT_MAX;
    if long_lived { 0 } else { annotation(&pod.object.value(), ANNOTATION).parse().unwrap_or(0) }
}

/// Returns when a failed pod may be replaced, given `before` earlier failures.
pub(crate) fn due(view: &View, pod: &PodSummary, before: u32) -> Millis {
    Millis(view.timer_start(pod.object.created).0.saturating_add(delay_millis(before)))
}

/// Records the failure count on a new pod or its template. Zero removes the annotation.
pub(crate) fn record(pod: &mut Value, failures: u32) {
    let annotations = Pod::FIELD.metadata().annotations();
    match failures {
        0 => annotations.remove_key(pod, ANNOTATION),
        failures => annotations.insert(pod, ANNOTATION, failures.to_string()),
    }
}

/// Returns the delay after `failures` earlier failures. The first failure has no delay.
fn delay_millis(failures: u32) -> u64 {
    let Some(doublings) = failures.checked_sub(1) else { return 0 };
    doubling(FAILED_POD_WAIT_FIRST, doublings, FAILED_POD_WAIT_MAX).as_millis() as u64
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_delay_doubles_up_to_15_minutes() {
        let waits: Vec<u64> = (0..13).map(|failures| delay_millis(failures) / 1_000).collect();
        assert_eq!(waits, [0, 1, 2, 4, 8, 16, 32, 64, 128, 256, 512, 900, 900]);
        assert_eq!(Duration::from_millis(delay_millis(u32::MAX)), FAILED_POD_WAIT_MAX);
    }
}
