//! A change to one object, as delivered to watches, controllers and nodes.
use crate::object::Object;
use crate::revision::{Millis, Revision};
use std::sync::Arc;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum EventType {
    Added,
    Modified,
    Deleted,
}

/// The change made at one revision.
#[derive(Clone, Debug)]
pub struct WatchEvent {
    pub event_type: EventType,
    pub revision: Revision,
    /// The timestamp of the log entry.
    pub time: Millis,
    /// The object after the change; if deleted, its last state under the revision of its deletion.
    pub object: Arc<Object>,
    /// The object before the change.
    pub before: Option<Arc<Object>>,
}
