//! What a change did to its object, and the write that takes it back.
use crate::describe::{self, Author, Detail};
use crate::limits::{WHY_FIELDS_MAX, WHY_NAMES_MAX, WHY_SUMMARY_BYTES_MAX};
use crate::why::answer::ChangeSummary;
use crate::why::inquiry::Inquiry;
use crate::why::problem::is_restriction;
use crate::why::text::shorten;
use api::server_side_apply::difference::{FieldChange, FieldPath, difference};
use api::typed::AnyObject;
use controllers::framework::previews::suppose_replaced;
use controllers::framework::writes::remove;
use model::command::{self, Condition, Write};
use model::object::{Object, raw};
use model::watch_event::{EventType, WatchEvent};
use serde_json::Value;
use std::sync::Arc;
use store::history::query::RecordedChange;
use store::view::View;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Effect {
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
    pub(super) fn of(event: &WatchEvent) -> Self {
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

pub(super) fn summarize(inquiry: Inquiry<'_>, change: &RecordedChange) -> ChangeSummary {
    let event = &change.event;
    let author = Author::of(&change.command);
    let (verb, detail) = match Effect::of(event) {
        Effect::Creation => ("created", None),
        Effect::Update => ("changed", Some(Detail::Usual)),
        Effect::Status => ("changed the status of", Some(Detail::Status)),
        Effect::Deletion => ("deleted", None),
        Effect::Removal => ("finished the deletion of", None),
    };
    let fields = match detail {
        Some(detail) => first_fields(&describe::fields(inquiry.past, change, detail)),
        None => first_fields(&rules_of(inquiry, &event.object)),
    };

    let key = &event.object.key;
    let object = inquiry.name(&event.object.key);
    ChangeSummary {
        revision: event.revision,
        time: event.time,
        text: format!("{author} {verb} {object}"),
        user: author.user,
        program: change.command.is_of_client().then_some(author.program),
        object,
        namespace: Some(key.namespace.to_string()).filter(|name| !name.is_empty()),
        fields,
    }
}

/// As `summarize`, but compares an object that was deleted and created again with `old`.
pub(super) fn summarize_suspect(
    inquiry: Inquiry<'_>,
    change: &RecordedChange,
    old: Option<&Arc<Object>>,
) -> ChangeSummary {
    let summary = summarize(inquiry, change);
    let Some(old) = old.filter(|_| change.event.before.is_none()) else { return summary };
    let mut fields =
        describe::fields_between(inquiry.past, old, &change.event.object, Detail::Usual);
    fields.retain(|field| !field.path.starts_with(&FieldPath::of(&["metadata"])));
    ChangeSummary {
        text: format!("{} anew", summary.text),
        fields: first_fields(&fields),
        ..summary
    }
}

/// The content of a quota, a LimitRange or a policy, with one line for each field.
fn rules_of(inquiry: Inquiry<'_>, object: &Object) -> Vec<String> {
    if !is_restriction(&object.key.resource) {
        return Vec::new();
    }
    let value = inquiry.decode(object);
    let spec = value["spec"].as_object().into_iter().flatten();
    let spec = spec.map(|(name, field)| format!("spec.{name}: {}", inline(field)));
    let webhooks = value["webhooks"].as_array().into_iter().flatten();
    let webhooks = webhooks.map(|webhook| format!("webhook {}", inline(&webhook["name"])));
    spec.chain(webhooks).map(|line| shorten(&line, WHY_SUMMARY_BYTES_MAX)).collect()
}

/// Such as `{hard: {pods: 3}}`.
fn inline(value: &Value) -> String {
    match value {
        Value::String(text) => text.clone(),
        Value::Array(items) => {
            format!("[{}]", items.iter().map(inline).collect::<Vec<_>>().join(", "))
        }
        Value::Object(fields) => {
            let fields = fields.iter().map(|(name, field)| format!("{name}: {}", inline(field)));
            format!("{{{}}}", fields.collect::<Vec<_>>().join(", "))
        }
        _ => value.to_string(),
    }
}

fn first_fields<T: ToString>(fields: &[T]) -> Vec<String> {
    let mut shown: Vec<_> = fields.iter().take(WHY_NAMES_MAX).map(ToString::to_string).collect();
    if fields.len() > shown.len() {
        shown.push(format!("and {} more", fields.len() - shown.len()));
    }
    shown
}

/// Decodes an object without its status. The values of a Secret are open, and must not be shown.
pub(super) fn content(inquiry: Inquiry<'_>, object: &Arc<Object>) -> Value {
    let opened = inquiry.past.access.open(object).unwrap_or_else(|| object.clone());
    let mut value = describe::without_hidden(inquiry.decode(&opened), Detail::Usual);
    AnyObject::FIELD.metadata().uid().remove(&mut value);
    AnyObject::FIELD.metadata().creation_timestamp().remove(&mut value);
    value
}

/// The first fields in which the contents of two versions differ.
pub(super) fn changed_fields(
    inquiry: Inquiry<'_>,
    old: &Arc<Object>,
    new: &Arc<Object>,
) -> Vec<FieldChange> {
    let schema = describe::schema(inquiry.past.kinds, &new.key);
    let mut fields = difference(schema, &content(inquiry, old), &content(inquiry, new));
    fields.truncate(WHY_FIELDS_MAX);
    fields
}

/// Returns the write that turns `new` back into `old` in `view`, and keeps later changes of other
/// fields. It is only for a copy of the cluster: nothing admits it.
pub(super) fn reversal(
    inquiry: Inquiry<'_>,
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
            let mut value = inquiry.decode(current);
            for field in changed_fields(inquiry, old, new) {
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
