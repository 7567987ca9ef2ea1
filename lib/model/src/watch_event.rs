//! A change to one object, as delivered to watches, controllers and nodes.
use crate::object::Object;
use crate::revision::{Millis, Revision};
use std::sync::Arc;

/// The `type` of an event in Kubernetes' watch protocol.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum EventType {
    /// The object was created.
    Added,
    /// The object was replaced by a different one with the same uid.
    Modified,
    /// The object was removed from the state.
    Deleted,
}

/// The change made at one revision.
#[derive(Clone, Debug)]
pub struct WatchEvent {
    /// The kind of change, before any selector is applied.
    pub event_type: EventType,
    /// Each revision has exactly one event.
    pub revision: Revision,
    /// The timestamp of the log entry.
    pub time: Millis,
    /// The object after the change; if deleted, its last state under the revision of its deletion.
    pub object: Arc<Object>,
    /// The object before the change.
    pub before: Option<Arc<Object>>,
}
