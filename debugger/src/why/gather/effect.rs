//! What a change did to its object, and the write that takes it back.
use crate::describe::{self, Detail};
use crate::limits::WHY_FIELDS_MAX;
use crate::why::gather::log_reader::LogReader;
use api::server_side_apply::difference::{FieldChange, difference};
use api::typed::AnyObject;
use controllers::framework::previews::suppose_replaced;
use controllers::framework::writes::remove;
use model::command::{self, Condition, Write};
use model::object::{Object, raw};
use model::watch_event::{EventType, WatchEvent};
use serde_json::Value;
use std::sync::Arc;
use store::view::View;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Effect {
    Creation,
    Update,
    /// Only the status has changed.
    Status,
    /// The deletion began. The object may stay for its finalizers or its grace period.
    Deletion,
    /// The end of a deletion that began earlier.
    Removal,
}

impl Effect {
    pub(crate) fn of(event: &WatchEvent) -> Self {
        let (Some(old), new) = (&event.before, &event.object) else { return Self::Creation };
        let is_same = |field| raw::get(&old.bytes, &[field]) == raw::get(&new.bytes, &[field]);
        match (event.event_type, old.facet.deleting, new.facet.deleting) {
            (EventType::Deleted, Some(_), _) => Self::Removal,
            (EventType::Deleted, None, _) | (_, None, Some(_)) => Self::Deletion,
            _ if !is_same("status") && is_same("spec") && old.facet.labels == new.facet.labels => {
                Self::Status
            }
            _ => Self::Update,
        }
    }
}

/// Decodes an object without its status. The values of a Secret are open, and must not be shown.
pub(crate) fn content(log: LogReader<'_>, object: &Arc<Object>) -> Value {
    let opened = log.past.access.open(object).unwrap_or_else(|| object.clone());
    let mut value = describe::without_hidden(log.decode(&opened), Detail::Usual);
    AnyObject::FIELD.metadata().uid().remove(&mut value);
    AnyObject::FIELD.metadata().creation_timestamp().remove(&mut value);
    value
}

/// The first fields in which the contents of two versions differ.
pub(crate) fn changed_fields(
    log: LogReader<'_>,
    old: &Arc<Object>,
    new: &Arc<Object>,
) -> Vec<FieldChange> {
    let schema = describe::schema(log.past.kinds, &new.key);
    let mut fields = difference(schema, &content(log, old), &content(log, new));
    fields.truncate(WHY_FIELDS_MAX);
    fields
}

/// Returns the write that turns `new` back into `old` in `view`, and keeps later changes of other
/// fields. It is only for a copy of the cluster: nothing admits it.
pub(crate) fn reversal(
    log: LogReader<'_>,
    view: &View,
    old: Option<&Arc<Object>>,
    new: &Arc<Object>,
) -> Option<Write> {
    match (old, view.get_key(&new.key)) {
        (None, current) => current.map(|current| remove(current)),
        (Some(old), None) => {
            let change = command::Change::Put(old.body());
            Some(Write { key: old.key.clone(), condition: Condition::Absent, change })
        }
        (Some(old), Some(current)) => {
            let mut value = log.decode(current);
            for field in changed_fields(log, old, new) {
                #[expect(
                    clippy::let_underscore_must_use,
                    reason = "a field whose list item was removed later needs no reversal"
                )]
                let _ = field.path.set(&mut value, field.old);
            }
            suppose_replaced(current, &value).ok().flatten()
        }
    }
}
