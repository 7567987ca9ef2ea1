//! How long a failed pod holds back the one that replaces it: a second, doubling to a quarter of an hour. Kubernetes' DaemonSet controller
//! keeps that in memory; here each pod bears how many failed before it, and its own time of creation is when the last one was replaced.
use crate::framework::pods::Pod;
use crate::limits::{FAILED_POD_WAIT_FIRST_MILLIS, FAILED_POD_WAIT_MAX_MILLIS};
use api::revision::Millis;
use api::unstructured::{annotation, set, unset};
use serde_json::Value;

/// How many pods failed before this one, one after another.
const ANNOTATION: &str = "rutter.dev/failed-before";

/// How many failed before this one; it counts from none again after a pod held for long.
pub(crate) fn before(pod: &Pod, now: Millis) -> u32 {
    let held = now.0.saturating_sub(pod.object.created.0) > 2 * FAILED_POD_WAIT_MAX_MILLIS;
    if held { 0 } else { annotation(&pod.object.value(), ANNOTATION).parse().unwrap_or(0) }
}

/// When a pod that failed after so many others may be replaced.
pub(crate) fn due(pod: &Pod, before: u32) -> Millis {
    Millis(pod.object.created.0.saturating_add(wait(before)))
}

/// Notes in the next pod, or its template, how many failed. None: nothing is noted.
pub(crate) fn note(pod: &mut Value, failures: u32) {
    match failures {
        0 => unset(pod, &["metadata", "annotations", ANNOTATION]),
        failures => set(pod, &["metadata", "annotations", ANNOTATION], failures.to_string()),
    }
}

/// Milliseconds to wait after so many failures.
fn wait(failures: u32) -> u64 {
    match failures {
        0 => 0,
        more => FAILED_POD_WAIT_FIRST_MILLIS.saturating_mul(1 << (more - 1).min(32)).min(FAILED_POD_WAIT_MAX_MILLIS),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn waits_double_to_a_quarter_of_an_hour() {
        let waits: Vec<u64> = (0..13).map(|failures| wait(failures) / 1_000).collect();
        assert_eq!(waits, [0, 1, 2, 4, 8, 16, 32, 64, 128, 256, 512, 900, 900]);
        assert_eq!(wait(u32::MAX), FAILED_POD_WAIT_MAX_MILLIS);
    }
}
