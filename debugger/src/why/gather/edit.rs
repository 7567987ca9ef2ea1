//! The changes that clients have made to objects, apart from statuses.
use crate::describe::NOISE;
use crate::limits::{WHY_CHANGES_MAX, WHY_REPLACED_OBJECTS_MAX};
use crate::why::gather::effect::{Effect, changed_fields, content};
use crate::why::gather::log_reader::{LogReader, WORKLOADS};
use api::server_side_apply::difference::{FieldChange, FieldPath};
use model::note::Note;
use model::object::Object;
use model::object::key::Key;
use model::revision::{Millis, Revision};
use std::collections::BTreeMap;
use std::sync::Arc;
use store::history::query::{Authors, ChangeQuery, RecordedChange, Scope};

#[derive(Clone)]
pub(crate) struct Edit {
    pub(crate) change: RecordedChange,
    /// `Update` also for an object that was deleted and created again.
    pub(crate) effect: Effect,
    /// The version that the change replaced.
    pub(crate) old: Option<Arc<Object>>,
    pub(crate) fields: Vec<FieldChange>,
}

/// Returns the edits of the revisions after `after` up to `through`, newest first.
pub(crate) fn between(
    log: LogReader<'_>,
    scope: Scope,
    after: Revision,
    through: Revision,
) -> Vec<Edit> {
    let query = query(log, scope, after, through);
    of_changes(log, query.into_iter().flat_map(|query| log.changes(query)))
}

/// As `between`, for the `wanted` objects of a wide scope.
pub(crate) fn matching(
    log: LogReader<'_>,
    scope: Scope,
    after: Revision,
    through: Revision,
    wanted: &dyn Fn(&Object) -> bool,
) -> Vec<Edit> {
    let Some(query) = query(log, scope, after, through) else { return Vec::new() };
    let is_wanted = |change: &RecordedChange| {
        wanted(&change.event.object) && Effect::of(&change.event) != Effect::Status
    };
    let (changes, _) = log.search(ChangeQuery { without_resources: NOISE, ..query }, &is_wanted);
    of_changes(log, changes.into_iter())
}

fn query(
    log: LogReader<'_>,
    scope: Scope,
    after: Revision,
    through: Revision,
) -> Option<ChangeQuery> {
    (after < through && log.could_read_in(&scope)).then(|| {
        let all = ChangeQuery::newest(scope, WHY_CHANGES_MAX);
        ChangeQuery { after, through, authors: Authors::Clients, ..all }
    })
}

fn of_changes(log: LogReader<'_>, changes: impl Iterator<Item = RecordedChange>) -> Vec<Edit> {
    let mut edits: Vec<Edit> = Vec::new();
    let mut deletions = BTreeMap::new();
    for change in changes {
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
        edit.fields = changed_fields(log, old, &edit.change.event.object);
        !edit.fields.is_empty()
    });
    edits
}

/// Returns the edits after a revision that nobody has taken back, newest first.
pub(crate) fn in_effect(
    log: LogReader<'_>,
    scopes: impl IntoIterator<Item = Scope>,
    after: Revision,
) -> Vec<Edit> {
    let of_scope = |scope| between(log, scope, after, log.revision);
    let mut edits: Vec<_> = scopes.into_iter().flat_map(of_scope).collect();
    edits.sort_by_key(|edit| std::cmp::Reverse(edit.revision()));
    edits.dedup_by_key(|edit| edit.revision());
    edits.retain(|edit| !log.is_exhausted() && edit.is_in_effect(log));
    edits
}

impl Edit {
    pub(crate) fn object(&self) -> &Arc<Object> {
        &self.change.event.object
    }

    pub(crate) fn key(&self) -> &Key {
        &self.object().key
    }

    pub(crate) fn revision(&self) -> Revision {
        self.change.event.revision
    }

    pub(crate) fn time(&self) -> Millis {
        self.change.event.time
    }

    /// A creation or a deletion changes all fields.
    pub(crate) fn changes(&self, path: &FieldPath) -> bool {
        self.effect != Effect::Update || self.fields.iter().any(|field| field.path.overlaps(path))
    }

    /// Whether it is an update, and the path of each field passes the test.
    pub(crate) fn changes_only(&self, test: impl Fn(&str) -> bool) -> bool {
        self.effect == Effect::Update && self.fields.iter().all(|it| test(&it.path.to_string()))
    }

    /// Whether it creates or changes a workload, and leaves alone what its pods ask of a node or a
    /// quota.
    pub(crate) fn only_asks_for_pods(&self) -> bool {
        let demands =
            ["resources", "nodeSelector", "affinity", "tolerations", "topologySpread", "security"];
        let mut paths = self.fields.iter().map(|field| field.path.to_string());
        WORKLOADS.contains(&&*self.key().resource)
            && !paths.any(|path| demands.iter().any(|demand| path.contains(demand)))
    }

    pub(crate) fn only_adds_replicas(&self) -> bool {
        let [field] = &self.fields[..] else { return false };
        let [old, new] = [&field.old, &field.new].map(|count| count.as_ref()?.as_u64());
        field.path.to_string() == "spec.replicas" && new > old
    }

    pub(crate) fn is_in_effect(&self, log: LogReader<'_>) -> bool {
        match (self.effect, log.get(self.key())) {
            (Effect::Deletion, present) => present.is_none_or(|it| it.uid == self.object().uid),
            (_, None) => false,
            (Effect::Update, Some(present)) => {
                let value = content(log, &present);
                self.fields.iter().any(|field| field.path.get(&value) != field.old.as_ref())
            }
            (_, Some(present)) => present.uid == self.object().uid,
        }
    }

    /// Whether a later change has set one of its fields, and no undo has taken that back.
    pub(crate) fn is_overwritten(&self, log: LogReader<'_>) -> bool {
        let value = log.get(self.key()).map(|it| content(log, &it)).unwrap_or_default();
        if self.fields.iter().any(|field| field.path.get(&value) != field.new.as_ref()) {
            return true;
        }
        let later = between(log, Scope::object(self.key()), self.revision(), log.revision);
        let overlaps = |edit: &&Self| self.fields.iter().any(|field| edit.changes(&field.path));
        later.iter().find(overlaps).is_some_and(|newest| !newest.is_repair())
    }

    /// Whether `rutter undo` or `rutter restore` made it.
    pub(crate) fn is_repair(&self) -> bool {
        let Note::Request(note) = Note::parse(&self.change.command.note) else { return false };
        note.transaction.is_some_and(|name| name.starts_with("undo") || name.starts_with("restore"))
    }
}
