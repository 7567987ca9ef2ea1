//! Starts the deletion of an object for a controller or the scheduler, as a client's DELETE without
//! options would.
use crate::unstructured::{bump_generation, items, set};
use model::object::Object;
use model::revision::Millis;
use serde_json::Value;

/// Sets the deletion timestamp and grace period in `value`, the new content of `object`. Returns
/// false if the object has neither a grace period nor finalizers, and must be removed at once.
#[must_use]
pub fn mark_deleted(object: &Object, value: &mut Value, now: Millis) -> bool {
    let strategy = &crate::kinds::strategy_of(&object.key.resource).delete;
    let grace = strategy.grace_seconds.map_or(0, |seconds| seconds(value, None));
    strategy.add_finalizer(value);
    if grace == 0 && items(value, "/metadata/finalizers").is_empty() {
        return false;
    }
    let millis = grace.saturating_mul(1_000);
    set(value, &["metadata", "deletionTimestamp"], Millis(now.0.saturating_add(millis)).rfc3339());
    set(value, &["metadata", "deletionGracePeriodSeconds"], grace);
    if object.facet.generation > 0 {
        bump_generation(value);
    }
    true
}
