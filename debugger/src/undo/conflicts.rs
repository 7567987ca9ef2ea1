//! Finds the later changes that a transaction would overwrite, with their authors and times.
use super::messages::{Conflict, add_conflict};
use super::plan::transaction_of;
use super::selection::can_be_undone;
use crate::deletion::is_deletion;
use crate::describe::{self, Author, Detail, VisibleField};
use crate::limits::{CONFLICT_BYTES_MAX, CONFLICT_FIELD_BYTES, CONFLICTS_MAX, LATER_CHANGES_MAX};
use crate::past::Past;
use crate::scan::{Scan, ScanStep, bytes_of};
use api::server_side_apply::difference::FieldPath;
use api::status::{Cause, Status};
use model::object::Object;
use model::object::key::Key;
use model::revision::Revision;
use model::watch_event::EventType;
use std::collections::BTreeSet;
use std::ops::RangeInclusive;
use store::history::query::{Authors, ChangeQuery, RecordedChange, Scope};

/// Describes the conflicts of server-side apply, which are given by key and short name, by the
/// changes that wrote their fields. Without such a change, a conflict names the field's manager.
///
/// # Errors
/// 503 if the log cannot be read.
pub fn of_apply(
    past: Option<Past<'_>>,
    objects: &[(Key, String, Vec<Cause>)],
) -> Result<Vec<Conflict>, Status> {
    let mut search = past.map(|past| Search::new(past, "", BTreeSet::new()));
    let mut found = Vec::new();
    for (key, name, causes) in objects.iter().take(CONFLICTS_MAX + 1) {
        let later = search.as_mut().map(|search| search.by_clients(key, Revision(0)));
        let later = later.transpose()?.unwrap_or_default();
        for cause in causes.iter().take(CONFLICTS_MAX + 1) {
            add_conflict(&mut found, later.conflict_of_apply(name, cause));
        }
    }
    Ok(found)
}

/// Returns the last change after `after` that wrote each of `paths`, as far as the caller may read
/// it.
pub(super) fn of_fields(
    past: Past<'_>,
    key: &Key,
    after: Revision,
    paths: &[FieldPath],
) -> Result<Vec<Conflict>, Status> {
    let mut search = Search::new(past, &key.namespace, BTreeSet::new());
    let by_clients = search.by_clients(key, after)?;
    search.explain_fields(key, after, &by_clients, paths)
}

/// Reads the later changes of objects, within one budget.
pub(super) struct Search<'a> {
    past: Past<'a>,
    /// The objects of other namespaces are named with theirs.
    namespace: &'a str,
    /// The changes that are taken back themselves.
    selected: BTreeSet<Revision>,
    bytes_read: usize,
}

/// Changes of one object, newest first, each with its fields.
#[derive(Default)]
pub(super) struct Later {
    changes: Vec<(RecordedChange, Vec<VisibleField>)>,
    /// There may be older ones than were read.
    pub is_cut: bool,
}

impl<'a> Search<'a> {
    pub(super) fn new(past: Past<'a>, namespace: &'a str, selected: BTreeSet<Revision>) -> Self {
        Self { past, namespace, selected, bytes_read: 0 }
    }

    /// Such as `configmap/web`, or `configmap/web in billing`.
    pub(super) fn name(&self, key: &Key) -> String {
        let name = describe::short_name(self.past.kinds, key);
        if key.namespace.is_empty() || *key.namespace == *self.namespace {
            return name;
        }
        format!("{name} in {}", key.namespace)
    }

    /// Returns what clients have done to an object after a revision, apart from its status and
    /// from the selected changes.
    pub(super) fn by_clients(&mut self, key: &Key, after: Revision) -> Result<Later, Status> {
        let past = self.past;
        self.read(key, after, Authors::Clients, &|change| can_be_undone(past, change))
    }

    /// Returns a conflict for each of `paths`, whose values have changed after a revision.
    pub(super) fn explain_fields(
        &mut self,
        key: &Key,
        after: Revision,
        by_clients: &Later,
        paths: &[FieldPath],
    ) -> Result<Vec<Conflict>, Status> {
        let name = self.name(key);
        let of_client = |path| by_clients.last_write(after, path);
        let needs_all = paths.iter().any(|path| of_client(path).is_none());
        let all = if needs_all {
            self.read(key, after, Authors::All, &|_| true)?
        } else {
            Later::default()
        };

        let explain = |path| match of_client(path).or_else(|| all.last_write(after, path)) {
            Some((change, what)) => by_change(&name, Some(path), &what, change),
            None => without_change(&name, Some(path), &format!("{path}: changed since")),
        };
        Ok(paths.iter().map(explain).collect())
    }

    /// Returns the conflict of the last creation or deletion of an object after a revision.
    pub(super) fn explain_existence(
        &mut self,
        key: &Key,
        after: Revision,
    ) -> Result<Conflict, Status> {
        let present = self.past.present.get_key(key);
        let exists = present.is_some_and(|present| present.facet.deleting.is_none());
        let is_wanted = |change: &RecordedChange| {
            if exists { is_creation(change) } else { is_deletion(&change.event) }
        };
        let name = self.name(key);
        let what = if exists { "created" } else { "deleted" };
        for authors in [Authors::Clients, Authors::All] {
            if let Some((change, _)) = self.read(key, after, authors, &is_wanted)?.changes.first() {
                return Ok(by_change(&name, None, what, change));
            }
        }
        Ok(without_change(&name, None, &format!("{what} since")))
    }

    /// Returns the conflict of a claim to which another client's object has referred since the
    /// first selected change. Its pods may have written data, even if none runs today.
    pub(super) fn explain_use(&self, claim: &Key) -> Result<Option<Conflict>, Status> {
        let Some(&after) = self.selected.first() else { return Ok(None) };
        let reference = format!(r#""claimName":"{}""#, claim.name);
        let selected = &self.selected;
        let refers = |change: &RecordedChange| {
            let event = &change.event;
            !selected.contains(&event.revision)
                && !is_deletion(event)
                && str::from_utf8(&event.object.bytes).is_ok_and(|json| json.contains(&reference))
        };
        let past = self.past;
        let is_use = |change: &RecordedChange| refers(change) && can_be_undone(past, change);
        let query = ChangeQuery {
            after,
            authors: Authors::Clients,
            without_resources: describe::NOISE,
            ..ChangeQuery::newest(Scope::namespace(&claim.namespace), 1)
        };

        let name = self.name(claim);
        Ok(match Scan::filtered(past, query, &is_use).step()? {
            ScanStep::Change(change) => {
                let what = format!("used in {}", self.name(&change.event.object.key));
                Some(by_change(&name, None, &what, &change))
            }
            ScanStep::End => None,
            ScanStep::Cut(_) => Some(without_change(&name, None, "may have been used since")),
        })
    }

    fn read(
        &mut self,
        key: &Key,
        after: Revision,
        authors: Authors,
        is_wanted: &dyn Fn(&RecordedChange) -> bool,
    ) -> Result<Later, Status> {
        let query = ChangeQuery::newest(Scope::object(key), LATER_CHANGES_MAX);
        let selected = &self.selected;
        let is_wanted = |change: &RecordedChange| {
            !selected.contains(&change.event.revision) && is_wanted(change)
        };
        let mut scan =
            Scan::filtered(self.past, ChangeQuery { after, authors, ..query }, &is_wanted);

        let mut changes = Vec::new();
        while self.bytes_read < CONFLICT_BYTES_MAX {
            let change = match scan.step()? {
                ScanStep::Change(change) => change,
                ScanStep::End => return Ok(Later { changes, is_cut: false }),
                ScanStep::Cut(_) => break,
            };
            let fields = describe::fields(self.past, &change, Detail::Status);
            self.bytes_read += bytes_of(&change) + fields.len() * CONFLICT_FIELD_BYTES;
            changes.push((change, fields));
        }
        Ok(Later { changes, is_cut: true })
    }
}

impl Later {
    /// Whether there is a change after this revision.
    pub(super) fn has_any_after(&self, revision: Revision) -> bool {
        self.after(revision).next().is_some()
    }

    /// Returns the change that created this very object.
    pub(super) fn creation_of(&self, object: &Object) -> Option<&RecordedChange> {
        let mut changes = self.changes.iter().map(|(change, _)| change);
        changes.find(|change| is_creation(change) && change.event.object.uid == object.uid)
    }

    /// Whether a change after the revision has written `path`.
    pub(super) fn has_written(&self, after: Revision, path: &FieldPath) -> bool {
        self.last_write(after, path).is_some()
    }

    /// Whether an update after the revision has changed `path`, and no undo has taken it back. Its
    /// author has then chosen today's value, even if that is the same as before.
    pub(super) fn has_chosen(&self, after: Revision, path: &FieldPath) -> bool {
        let mut undone: Vec<RangeInclusive<u64>> = Vec::new();
        for (change, fields) in self.after(after) {
            let is_undone = undone.iter().any(|range| range.contains(&change.event.revision.0));
            if is_undone || !fields.iter().any(|field| field.path.overlaps(path)) {
                continue;
            }
            match undone_revisions(change) {
                Some(range) => undone.push(range),
                None => return true,
            }
        }
        false
    }

    fn after(
        &self,
        revision: Revision,
    ) -> impl Iterator<Item = &(RecordedChange, Vec<VisibleField>)> {
        self.changes.iter().take_while(move |(change, _)| change.event.revision > revision)
    }

    /// Returns the last change that wrote `path`, and says what it did.
    fn last_write(&self, after: Revision, path: &FieldPath) -> Option<(&RecordedChange, String)> {
        self.after(after).find_map(|(change, fields)| {
            match fields.iter().find(|field| field.path.overlaps(path)) {
                Some(field) => Some((change, field.to_string())),
                None if is_creation(change) => {
                    Some((change, format!("{path}: set in a new object")))
                }
                None => None,
            }
        })
    }

    fn conflict_of_apply(&self, name: &str, cause: &Cause) -> Conflict {
        let field = cause.field.trim_start_matches('.');
        let wanted = words(field);
        let writes =
            |changed: &&VisibleField| wanted.starts_with(&words(&changed.path.to_string()));
        let found = self.changes.iter().find_map(|(change, fields)| {
            let what = match fields.iter().find(writes) {
                Some(changed) => changed.to_string(),
                None if is_creation(change) => format!("{field}: set"),
                None => return None,
            };
            Some(by_change(name, None, &what, change))
        });
        let by_manager = || without_change(name, None, &format!("{field}: {}", cause.message));
        Conflict { field: Some(field.into()), ..found.unwrap_or_else(by_manager) }
    }
}

/// The conflict of a change. `what` says what it did to the object of this name.
pub(super) fn by_change(
    name: &str,
    field: Option<&FieldPath>,
    what: &str,
    change: &RecordedChange,
) -> Conflict {
    let author = Author::of(&change.command);
    let time = change.event.time.rfc3339();
    let revision = change.event.revision;
    let what = format!("{what} by {author} at {time} (revision {revision})");
    let conflict = without_change(name, field, &what);
    Conflict { author: Some(author), time: Some(time), revision: Some(revision.0), ..conflict }
}

/// A conflict for which no change is known.
pub(super) fn without_change(name: &str, field: Option<&FieldPath>, what: &str) -> Conflict {
    let message = format!("{name}  {what}");
    let field = field.map(ToString::to_string);
    Conflict { object: name.into(), field, message, ..Conflict::default() }
}

/// If the change is that of an undo, returns the first and the last revision that it took back.
fn undone_revisions(change: &RecordedChange) -> Option<RangeInclusive<u64>> {
    let note = transaction_of(&change.command)?;
    let revisions = note.strip_prefix("undo ")?;
    let (first, last) = revisions.split_once("..").unwrap_or((revisions, revisions));
    Some(first.parse().ok()?..=last.parse().ok()?)
}

/// Splits a path. The notation of server-side apply differs only in dots, brackets and quotes.
fn words(path: &str) -> Vec<String> {
    let path = path.replace('"', "");
    path.split(['.', '[', ']']).filter(|word| !word.is_empty()).map(Into::into).collect()
}

fn is_creation(change: &RecordedChange) -> bool {
    change.event.event_type == EventType::Added
}
