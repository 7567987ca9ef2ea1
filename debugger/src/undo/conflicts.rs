//! Finds the later changes that a transaction would overwrite, with their authors and times.
use super::messages::Conflict;
use super::plan::{COMPLETION, transaction_of};
use super::selection::is_deletion;
use crate::describe::{self, Author, Detail, VisibleField};
use crate::limits::{CONFLICT_BYTES_MAX, CONFLICT_FIELD_BYTES, CONFLICTS_MAX, LATER_CHANGES_MAX};
use crate::past::Past;
use crate::scan::{Scan, bytes_of};
use api::server_side_apply::difference::FieldPath;
use api::status::{Cause, Status};
use model::object::key::Key;
use model::revision::Revision;
use model::watch_event::EventType;
use std::collections::BTreeSet;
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
    let mut search = past.map(|past| Conflicts::new(past, BTreeSet::new()));
    let mut found = Vec::new();
    for (key, name, causes) in objects.iter().take(CONFLICTS_MAX) {
        let later = search.as_mut().map(|search| search.later(key, Revision(0), Authors::All));
        let later = later.transpose()?.unwrap_or_default();
        let causes = causes.iter().take(CONFLICTS_MAX - found.len());
        found.extend(causes.map(|cause| later.conflict_of_apply(name, cause)));
    }
    Ok(found)
}

pub(super) struct Conflicts<'a> {
    past: Past<'a>,
    /// The changes that are taken back themselves.
    selected: BTreeSet<Revision>,
    bytes_read: usize,
    pub found: Vec<Conflict>,
}

/// Changes of one object, newest first, each with its fields.
#[derive(Default)]
struct Later {
    changes: Vec<(RecordedChange, Vec<VisibleField>)>,
    /// There are more than were read.
    is_cut: bool,
}

impl<'a> Conflicts<'a> {
    pub(super) fn new(past: Past<'a>, selected: BTreeSet<Revision>) -> Self {
        Self { past, selected, bytes_read: 0, found: Vec::new() }
    }

    /// Adds a conflict for each of `paths`, which somebody has changed since `undone`.
    pub(super) fn add_fields(
        &mut self,
        undone: &RecordedChange,
        paths: &[FieldPath],
    ) -> Result<(), Status> {
        if paths.is_empty() {
            return Ok(());
        }
        let key = &undone.event.object.key;
        let after = undone.event.revision;
        let all = self.later(key, after, Authors::All)?;
        // Changes of the status may have filled the first search.
        let clients =
            if all.is_cut { self.later(key, after, Authors::Clients)? } else { Later::default() };
        let name = describe::short_name(self.past.kinds, key);
        for path in paths.iter().take(CONFLICTS_MAX) {
            let found = all.conflict(&name, path).or_else(|| clients.conflict(&name, path));
            self.add(found.unwrap_or_else(|| unexplained(&name, path)));
        }
        Ok(())
    }

    /// As `add_fields`, but the changes of controllers are no conflicts.
    pub(super) fn add_clients_fields(
        &mut self,
        undone: &RecordedChange,
        paths: &[FieldPath],
    ) -> Result<(), Status> {
        if paths.is_empty() {
            return Ok(());
        }
        let key = &undone.event.object.key;
        let later = self.later(key, undone.event.revision, Authors::Clients)?;
        let name = describe::short_name(self.past.kinds, key);
        for path in paths.iter().take(CONFLICTS_MAX) {
            match later.conflict(&name, path) {
                Some(conflict) => self.add(conflict),
                None if later.is_cut => self.add(unexplained(&name, path)),
                None => {}
            }
        }
        Ok(())
    }

    /// Adds a conflict for the last creation or deletion of an object after a revision.
    pub(super) fn add_existence(&mut self, key: &Key, after: Revision) -> Result<(), Status> {
        let exists = self.past.present.get_key(key).is_some_and(|one| one.facet.deleting.is_none());
        let is_wanted = |change: &&RecordedChange| {
            if exists { is_creation(change) } else { is_deletion(&change.event) }
        };
        let mut found = None;
        for authors in [Authors::Clients, Authors::All] {
            if found.is_none() {
                let later = self.later(key, after, authors)?;
                found = later.changes.iter().map(|(change, _)| change).find(is_wanted).cloned();
            }
        }

        let name = describe::short_name(self.past.kinds, key);
        let what = if exists { "created" } else { "deleted" };
        self.add(match found {
            Some(change) => by_change(&name, None, what, &change),
            None => without_change(&name, None, &format!("{what} since")),
        });
        Ok(())
    }

    /// Adds a conflict for an object that the caller may not read.
    pub(super) fn add_hidden_content(&mut self, container: &Key) {
        let name = describe::short_name(self.past.kinds, container);
        self.add(without_change(&name, None, "has objects that you may not read"));
    }

    pub(super) fn is_full(&self) -> bool {
        self.found.len() >= CONFLICTS_MAX
    }

    fn add(&mut self, conflict: Conflict) {
        if !self.is_full() && !self.found.contains(&conflict) {
            self.found.push(conflict);
        }
    }

    fn later(&mut self, key: &Key, after: Revision, authors: Authors) -> Result<Later, Status> {
        let query = ChangeQuery::newest(Scope::object(key), LATER_CHANGES_MAX);
        let mut scan = Scan::new(self.past, ChangeQuery { after, authors, ..query });
        let mut changes = Vec::new();
        while self.bytes_read < CONFLICT_BYTES_MAX
            && let Some(change) = scan.next().transpose()?
        {
            self.bytes_read += bytes_of(&change);
            let is_completion = transaction_of(&change.command).as_deref() == Some(COMPLETION);
            if !is_completion && !self.selected.contains(&change.event.revision) {
                let fields = describe::fields(self.past, &change, Detail::Status);
                self.bytes_read += fields.len() * CONFLICT_FIELD_BYTES;
                changes.push((change, fields));
            }
        }
        Ok(Later { changes, is_cut: scan.rest().is_some() })
    }
}

impl Later {
    /// Describes the last change that wrote `path`.
    fn conflict(&self, name: &str, path: &FieldPath) -> Option<Conflict> {
        self.changes.iter().find_map(|(change, fields)| {
            let what = match fields.iter().find(|field| field.path.overlaps(path)) {
                Some(field) => field.to_string(),
                None if is_creation(change) => format!("{path}: set in a new object"),
                None => return None,
            };
            Some(by_change(name, Some(path.to_string()), &what, change))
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
            Some(by_change(name, Some(field.into()), &what, change))
        });
        let by_manager = || format!("{field}: {}", cause.message);
        found.unwrap_or_else(|| without_change(name, Some(field.into()), &by_manager()))
    }
}

/// Splits a path. The notation of server-side apply differs only in dots, brackets and quotes.
fn words(path: &str) -> Vec<String> {
    let path = path.replace('"', "");
    path.split(['.', '[', ']']).filter(|word| !word.is_empty()).map(Into::into).collect()
}

fn is_creation(change: &RecordedChange) -> bool {
    change.event.event_type == EventType::Added
}

fn by_change(name: &str, field: Option<String>, what: &str, change: &RecordedChange) -> Conflict {
    let author = Author::of(&change.command);
    let time = change.event.time.rfc3339();
    let revision = change.event.revision;
    let what = format!("{what} by {author} at {time} (revision {revision})");
    let conflict = without_change(name, field, &what);
    Conflict { author: Some(author), time: Some(time), revision: Some(revision.0), ..conflict }
}

fn unexplained(name: &str, path: &FieldPath) -> Conflict {
    without_change(name, Some(path.to_string()), &format!("{path}: changed since"))
}

fn without_change(name: &str, field: Option<String>, what: &str) -> Conflict {
    let message = format!("{name}  {what}");
    Conflict { object: name.into(), field, message, ..Conflict::default() }
}
