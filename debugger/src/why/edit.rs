//! The changes that clients have made to objects, apart from statuses.
use crate::limits::{WHY_CHANGES_MAX, WHY_REPLACED_OBJECTS_MAX};
use crate::why::effect::{Effect, changed_fields, content};
use crate::why::inquiry::{Inquiry, WORKLOADS};
use api::server_side_apply::difference::{FieldChange, FieldPath};
use model::note::Note;
use model::object::Object;
use model::object::key::Key;
use model::revision::{Millis, Revision};
use std::collections::BTreeMap;
use std::sync::Arc;
use store::history::query::{Authors, ChangeQuery, RecordedChange, Scope};

#[derive(Clone)]
pub(super) struct Edit {
    pub(super) change: RecordedChange,
    /// `Update` also for an object that was deleted and created again.
    pub(super) effect: Effect,
    /// The version that the change replaced.
    pub(super) old: Option<Arc<Object>>,
    pub(super) fields: Vec<FieldChange>,
}

/// Returns the edits of the revisions after `after` up to `through`, newest first.
pub(super) fn between(
    inquiry: Inquiry<'_>,
    scope: Scope,
    after: Revision,
    through: Revision,
) -> Vec<Edit> {
    if after >= through || !inquiry.could_read_in(&scope) {
        return Vec::new();
    }
    let all = ChangeQuery::newest(scope, WHY_CHANGES_MAX);
    let mut edits: Vec<Edit> = Vec::new();
    let mut deletions = BTreeMap::new();
    for change in inquiry.changes(ChangeQuery { after, through, authors: Authors::Clients, ..all })
    {
        let effect = Effect::of(&change.event);
        let deleted = deletions.entry(change.event.object.key.clone()).or_insert(0);
        *deleted += usize::from(effect == Effect::Deletion);
        if *deleted > WHY_REPLACED_OBJECTS_MAX {
            continue;
        }
        let old = change.event.before.clone();
        let later = edits.iter_mut().rfind(|later| *later.key() == change.event.object.key);
        match (effect, later) {
            (Effect::Status | Effect::Removal, _) => {}
            (Effect::Deletion, Some(later)) if later.effect == Effect::Creation => {
                later.effect = Effect::Update;
                later.old = old;
            }
            _ => edits.push(Edit { change, effect, old, fields: Vec::new() }),
        }
    }
    edits.retain_mut(|edit| {
        let (Effect::Update, Some(old)) = (edit.effect, &edit.old) else { return true };
        edit.fields = changed_fields(inquiry, old, &edit.change.event.object);
        !edit.fields.is_empty()
    });
    edits
}

/// Returns the edits after a revision that nobody has taken back, newest first.
pub(super) fn in_effect(
    inquiry: Inquiry<'_>,
    scopes: impl IntoIterator<Item = Scope>,
    after: Revision,
) -> Vec<Edit> {
    let of_scope = |scope| between(inquiry, scope, after, inquiry.revision);
    let mut edits: Vec<_> = scopes.into_iter().flat_map(of_scope).collect();
    edits.sort_by_key(|edit| std::cmp::Reverse(edit.revision()));
    edits.dedup_by_key(|edit| edit.revision());
    edits.retain(|edit| !inquiry.is_exhausted() && edit.is_in_effect(inquiry));
    edits
}

impl Edit {
    pub(super) fn object(&self) -> &Arc<Object> {
        &self.change.event.object
    }

    pub(super) fn key(&self) -> &Key {
        &self.object().key
    }

    pub(super) fn revision(&self) -> Revision {
        self.change.event.revision
    }

    pub(super) fn time(&self) -> Millis {
        self.change.event.time
    }

    /// A creation or a deletion changes all fields.
    pub(super) fn changes(&self, path: &FieldPath) -> bool {
        self.effect != Effect::Update || self.fields.iter().any(|field| field.path.overlaps(path))
    }

    /// Whether it is an update, and the path of each field passes the test.
    pub(super) fn changes_only(&self, test: impl Fn(&str) -> bool) -> bool {
        self.effect == Effect::Update && self.fields.iter().all(|it| test(&it.path.to_string()))
    }

    /// Whether it creates or changes a workload, and leaves alone what its pods ask of a node or a
    /// quota.
    pub(super) fn only_asks_for_pods(&self) -> bool {
        let demands =
            ["resources", "nodeSelector", "affinity", "tolerations", "topologySpread", "security"];
        let mut paths = self.fields.iter().map(|field| field.path.to_string());
        WORKLOADS.contains(&&*self.key().resource)
            && !paths.any(|path| demands.iter().any(|demand| path.contains(demand)))
    }

    pub(super) fn only_adds_replicas(&self) -> bool {
        let [field] = &self.fields[..] else { return false };
        let [old, new] = [&field.old, &field.new].map(|count| count.as_ref()?.as_u64());
        field.path.to_string() == "spec.replicas" && new > old
    }

    pub(super) fn is_in_effect(&self, inquiry: Inquiry<'_>) -> bool {
        match (self.effect, inquiry.get(self.key())) {
            (Effect::Deletion, present) => present.is_none_or(|it| it.uid == self.object().uid),
            (_, None) => false,
            (Effect::Update, Some(present)) => {
                let value = content(inquiry, &present);
                self.fields.iter().any(|field| field.path.get(&value) != field.old.as_ref())
            }
            (_, Some(present)) => present.uid == self.object().uid,
        }
    }

    /// Whether a later change has set one of its fields, and no undo has taken that back.
    pub(super) fn is_overwritten(&self, inquiry: Inquiry<'_>) -> bool {
        let value = inquiry.get(self.key()).map(|it| content(inquiry, &it)).unwrap_or_default();
        if self.fields.iter().any(|field| field.path.get(&value) != field.new.as_ref()) {
            return true;
        }
        let later = between(inquiry, Scope::object(self.key()), self.revision(), inquiry.revision);
        let overlaps = |edit: &&Self| self.fields.iter().any(|field| edit.changes(&field.path));
        later.iter().find(overlaps).is_some_and(|newest| !newest.is_repair())
    }

    /// Whether `rutter undo` or `rutter restore` made it.
    pub(super) fn is_repair(&self) -> bool {
        let Note::Request(note) = Note::parse(&self.change.command.note) else { return false };
        note.transaction.is_some_and(|name| name.starts_with("undo") || name.starts_with("restore"))
    }
}
