//! Recognises deletions, and makes those of the API server for a copy of the cluster.
use api::kinds;
use api::unstructured::set;
use controllers::framework::previews::suppose_replaced;
use controllers::framework::writes::remove;
use model::command::Write;
use model::object::{BodyError, Object};
use model::revision::Millis;
use model::watch_event::{EventType, WatchEvent};
use std::sync::Arc;
use store::view::View;

/// Removes an object, or marks it if it has finalizers or a grace period.
///
/// # Errors
/// If the marked object is too large.
pub(crate) fn delete(
    view: &View,
    object: &Arc<Object>,
    now: Millis,
) -> Result<Vec<Write>, BodyError> {
    let strategy = &kinds::strategy_of(&object.key.resource).delete;
    let mut value = object.value();
    if !kinds::deletion::mark_deleted(object, &mut value, now) {
        if !(strategy.is_blocked)(&value) {
            return Ok(removal(view, object));
        }
        set(&mut value, &["metadata", "deletionTimestamp"], now.rfc3339());
        set(&mut value, &["metadata", "deletionGracePeriodSeconds"], 0);
    }
    (strategy.mark_terminating)(&mut value, now);
    Ok(suppose_replaced(object, &value)?.into_iter().collect())
}

/// Removes an object and its allocations.
pub(crate) fn removal(view: &View, object: &Arc<Object>) -> Vec<Write> {
    let allocated = (kinds::strategy_of(&object.key.resource).allocated_keys)(&object.value());
    let allocated = allocated.iter().filter_map(|key| view.get_key(key));
    std::iter::once(object).chain(allocated).map(|object| remove(object)).collect()
}

/// Whether the change removes the object, or marks it for deletion.
pub(crate) fn is_deletion(event: &WatchEvent) -> bool {
    event.event_type == EventType::Deleted || event.object.facet.deleting.is_some()
}
