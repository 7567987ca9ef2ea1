//! How one object differs between two moments.
use crate::changes::selection::Selection;
use crate::describe::{self, Detail, VisibleField};
use crate::limits::{FIELDS_MAX, SENTENCE_FIELDS_MAX};
use crate::past::Past;
use model::object::{Object, raw};
use serde::{Deserialize, Serialize};
use std::sync::Arc;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Action {
    Created,
    Updated,
    /// The deletion has begun, and waits for finalizers or a grace period.
    Terminating,
    Deleted,
    /// The object was deleted, and another one has its name.
    Replaced,
}

/// An item of `differences`, and a part of each item of `changes`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ObjectDifference {
    /// As `describe::short_name`.
    pub object: String,
    /// Plural and group.
    pub resource: String,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub namespace: Option<String>,
    pub action: Action,
    /// Empty for a creation or a deletion.
    pub fields: Vec<VisibleField>,
    /// How many changed fields are left out.
    pub more_fields: usize,
    /// The action, or the first fields, in one line.
    pub summary: String,
}

/// An object before and after. At least one of them exists.
#[derive(Clone, Copy)]
pub(super) struct Versions<'a> {
    pub(super) old: Option<&'a Arc<Object>>,
    pub(super) new: Option<&'a Arc<Object>>,
}

impl<'a> Versions<'a> {
    pub(super) fn last(self) -> &'a Arc<Object> {
        self.new.or(self.old).expect("one version exists")
    }

    pub(super) fn action(self) -> Action {
        match (self.old, self.new) {
            (None, _) => Action::Created,
            (_, None) => Action::Deleted,
            (Some(old), Some(new)) if old.uid != new.uid => Action::Replaced,
            (Some(old), Some(new))
                if old.facet.deleting.is_none() && new.facet.deleting.is_some() =>
            {
                Action::Terminating
            }
            _ => Action::Updated,
        }
    }

    /// Whether they can differ in what `detail` shows. It decodes nothing, because most changes are
    /// only of the status.
    pub(super) fn may_differ(self, detail: Detail) -> bool {
        fn shown(object: &Object) -> impl Iterator<Item = (&[u8], &[u8])> {
            let metadata = raw::fields(raw::get(&object.bytes, &["metadata"]).unwrap_or_default());
            let metadata = metadata.filter(|(name, _)| {
                !matches!(*name, b"resourceVersion" | b"managedFields" | b"generation")
            });
            let others = raw::fields(&object.bytes);
            metadata.chain(others.filter(|(name, _)| !matches!(*name, b"metadata" | b"status")))
        }
        detail != Detail::Usual
            || self.old.zip(self.new).is_none_or(|(old, new)| !shown(old).eq(shown(new)))
    }

    /// Describes the difference in the selected fields.
    pub(super) fn describe(self, past: Past<'_>, selection: &Selection) -> ObjectDifference {
        let key = &self.last().key;
        let action = self.action();
        let between = |(old, new)| describe::fields_between(past, old, new, selection.detail());
        let mut fields = self.old.zip(self.new).map(between).unwrap_or_default();
        if let Some(wanted) = &selection.field {
            fields.retain(|field| field.path.overlaps(wanted));
        }

        let summary = match action {
            Action::Created => "created".into(),
            Action::Updated if fields.is_empty() => "written again".into(),
            Action::Updated => sentence(&fields),
            Action::Terminating => "deletion requested".into(),
            Action::Deleted => "deleted".into(),
            Action::Replaced if fields.is_empty() => "deleted and created again".into(),
            Action::Replaced => format!("deleted and created again; {}", sentence(&fields)),
        };
        let more_fields = fields.len().saturating_sub(FIELDS_MAX);
        fields.truncate(FIELDS_MAX);
        ObjectDifference {
            object: describe::short_name(past.kinds, key),
            resource: key.resource.to_string(),
            namespace: (!key.namespace.is_empty()).then(|| key.namespace.to_string()),
            action,
            fields,
            more_fields,
            summary,
        }
    }

    /// As `describe`, but `None` if nothing that is selected differs.
    pub(super) fn describe_selected(
        self,
        past: Past<'_>,
        selection: &Selection,
    ) -> Option<ObjectDifference> {
        let difference = self.describe(past, selection);
        let is_selected = match (&selection.field, difference.action) {
            (Some(field), Action::Created | Action::Deleted) => {
                field.occurs_in(&self.last().value())
            }
            (Some(_), _) | (None, Action::Updated) => !difference.fields.is_empty(),
            (None, _) => true,
        };
        is_selected.then_some(difference)
    }
}

fn sentence(fields: &[VisibleField]) -> String {
    let mut parts: Vec<_> =
        fields.iter().take(SENTENCE_FIELDS_MAX).map(ToString::to_string).collect();
    if fields.len() > parts.len() {
        parts.push(format!("{} more", fields.len() - parts.len()));
    }
    parts.join("; ")
}
