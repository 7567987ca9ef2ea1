//! How many daemon pods failed on a node one after another. How long that holds back the next one stands in `failures`.
use super::labels::hash;
use crate::framework::failure_backoff;
use crate::framework::pods::Pod;
use api::revision::Millis;

/// How many failed before this one, which counts from none when the template changes, or after it held for long.
pub(super) fn before(pod: &Pod, present: &str, now: Millis) -> u32 {
    if hash(&pod.object) == present { failure_backoff::before(pod, now) } else { 0 }
}
