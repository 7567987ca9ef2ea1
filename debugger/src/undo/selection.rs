//! Finds the changes that an undo takes back.
mod period;
mod undoable;

pub(crate) use undoable::can_be_undone;

use super::helm;
use super::messages::{Topic, TransactionStatus, UndoSpec};
use super::plan::{Caller, collect, too_large, transaction_of};
use crate::changes::limits::LISTED_REVISIONS_MAX;
use crate::changes::selected::Selected;
use crate::describe::{self, Author, Detail, NOISE};
use crate::limits::{OPERATION_BYTES_MAX, OPERATION_CHANGES_MAX};
use crate::past::{Past, ReadAccess};
use crate::scan::{Scan, bytes_of};
use crate::{operation, reference};
use api::format::shell::Command;
use api::status::{Reason, Status};
use model::object::Object;
use model::object::key::Key;
use model::revision::Revision;
use period::PeriodRequest;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use store::history::query::{Authors, ChangeQuery, RecordedChange, Scope};
use undoable::SMALLER_PART;

/// Lets a search see the changes that the caller may not read.
struct Unfiltered<'a>(&'a dyn ReadAccess);

impl ReadAccess for Unfiltered<'_> {
    fn may_read(&self, _: &Object) -> bool {
        true
    }

    fn open(&self, object: &Arc<Object>) -> Option<Arc<Object>> {
        self.0.open(object)
    }
}

/// Returns at least one change, oldest first. Sets `status.undo` and `status.selection`.
pub(super) fn select(
    past: Past<'_>,
    caller: Caller<'_>,
    spec: &UndoSpec,
    status: &mut TransactionStatus,
) -> Result<Vec<RecordedChange>, Status> {
    let object = spec.object.as_ref().map(|text| reference::find(past, caller.namespace, text));
    let key = object.transpose()?.map(|object| object.key.clone());
    if let Some(request) = PeriodRequest::of(past, caller, spec, key.as_ref())? {
        return of_period(past, caller, spec, &request, status);
    }

    let is_list = !spec.revisions.is_empty();
    let changes = if is_list {
        status.undo = Some(spec.clone());
        of_list(past, spec, key.as_ref())?
    } else {
        of_one_origin(past, caller, spec, key, status)?
    };
    let changes = readable(past, caller, spec, changes, status)?;
    if changes.is_empty() {
        return Err(nothing_to_undo("there"));
    }
    if is_list {
        status.selection = Some(Selected::new(past, &changes, spec.field.as_ref(), None));
    }
    Ok(changes)
}

fn of_period(
    past: Past<'_>,
    caller: Caller<'_>,
    spec: &UndoSpec,
    request: &PeriodRequest<'_>,
    status: &mut TransactionStatus,
) -> Result<Vec<RecordedChange>, Status> {
    let unfiltered = Past { access: &Unfiltered(past.access), ..past };
    let changes = readable(past, caller, spec, request.changes(unfiltered)?, status)?;
    let left_out = request.left_out(past, &changes)?;
    let accesses = request.accesses(past)?;
    if changes.is_empty() {
        return Err(request.nothing(past, left_out.as_deref(), accesses.as_ref()));
    }

    if let Some(left_out) = left_out {
        status.remark(Topic::Note, left_out);
    }
    status.undo = Some(request.pin(spec));
    status.selection = Some(Selected::new(past, &changes, spec.field.as_ref(), accesses));
    Ok(changes)
}

/// Each revision must have something to take back, because one that has not is probably mistyped.
fn of_list(
    past: Past<'_>,
    spec: &UndoSpec,
    key: Option<&Key>,
) -> Result<Vec<RecordedChange>, Status> {
    if spec.revisions.len() > LISTED_REVISIONS_MAX {
        return Err(too_large(SMALLER_PART));
    }
    let unfiltered = Past { access: &Unfiltered(past.access), ..past };
    let mut changes = BTreeMap::new();
    let mut bytes = 0;
    for revision in spec.revisions.iter().copied().chain(spec.revision).map(Revision) {
        if changes.contains_key(&revision) {
            continue;
        }
        let origin = of_client(past, revision)?;
        let find = if spec.operation { operation_around } else { command_of };
        let mut own = find(unfiltered, &origin)?;
        own.retain(|change| is_of(key, change) && can_be_undone(past, change));
        if own.is_empty() {
            return Err(nothing_to_undo(&format!("at revision {revision}")));
        }

        bytes += own.iter().map(bytes_of).sum::<usize>();
        changes.extend(own.into_iter().map(|change| (change.event.revision, change)));
        if changes.len() > OPERATION_CHANGES_MAX || bytes > OPERATION_BYTES_MAX {
            return Err(too_large(SMALLER_PART));
        }
    }
    Ok(changes.into_values().collect())
}

/// Returns the command or the operation of one change.
fn of_one_origin(
    past: Past<'_>,
    caller: Caller<'_>,
    spec: &UndoSpec,
    mut key: Option<Key>,
    status: &mut TransactionStatus,
) -> Result<Vec<RecordedChange>, Status> {
    let origin = match spec.revision {
        Some(revision) => of_client(past, Revision(revision))?,
        None => last_change(past, caller, spec, key.as_ref())?,
    };
    let mut pinned = spec.clone();
    pinned.revision = Some(origin.event.revision.0);
    pinned.operation |= spec.revision.is_none() && key.is_none();
    if spec.operation && spec.revision.is_none() && spec.field.is_none() {
        // The object only says which operation is meant.
        key = None;
        pinned.object = None;
    }

    let unfiltered = Past { access: &Unfiltered(past.access), ..past };
    let mut changes = if pinned.operation {
        operation_around(unfiltered, &origin)?
    } else {
        suggest_operation(past, &origin, spec, status);
        command_of(unfiltered, &origin)?
    };
    status.undo = Some(pinned);
    changes.retain(|change| is_of(key.as_ref(), change) && can_be_undone(past, change));
    Ok(changes)
}

/// Leaves out the changes that the caller may not read. Of those in other namespaces, not even the
/// existence may be told.
///
/// # Errors
/// 403 if one of them is in the caller's namespace, unless the spec names an author.
fn readable(
    past: Past<'_>,
    caller: Caller<'_>,
    spec: &UndoSpec,
    mut changes: Vec<RecordedChange>,
    status: &mut TransactionStatus,
) -> Result<Vec<RecordedChange>, Status> {
    // The version before a change may be that of an earlier namespace.
    let is_hidden = |change: &RecordedChange| {
        let mut versions = change.event.before.iter().chain([&change.event.object]);
        versions.any(|version| !past.access.may_read(version))
    };
    let hidden: Vec<_> = changes.extract_if(.., |change| is_hidden(change)).collect();
    let is_near = |change: &RecordedChange| &*change.event.object.key.namespace == caller.namespace;
    if changes.is_empty() || !hidden.iter().any(is_near) {
        return Ok(changes);
    }
    // An author's work is taken back as far as possible, but a half of one operation may do harm.
    if spec.by.is_none() {
        let message = "these changes include objects that you may not read; name one object, as \
                       in `rutter undo deployment/web`";
        return Err(Status::new(403, Reason::Forbidden, message));
    }
    let message = "the changes of objects that you may not read are left out";
    status.remark(Topic::Lost, message.into());
    Ok(changes)
}

fn nothing_to_undo(place: &str) -> Status {
    Status::bad_request(format!(
        "no client has changed anything {place} that can be taken back, as a status or an event \
         cannot; `rutter log --by people` lists the changes"
    ))
}

fn is_of(key: Option<&Key>, change: &RecordedChange) -> bool {
    key.is_none_or(|key| *key == change.event.object.key)
}

/// Returns the change at `revision`, if a client has made it.
fn of_client(past: Past<'_>, revision: Revision) -> Result<RecordedChange, Status> {
    let change = operation::change_at(past, revision)?;
    if !change.command.is_of_client() {
        return Err(Status::bad_request(format!(
            "revision {revision} was written by {}, which would write it again; `{}` finds the \
             change that led to it",
            Author::of(&change.command),
            Command::new("rutter why").word(revision)
        )));
    }
    Ok(change)
}

/// Returns the last change of the object by a client, or without an object the caller's last one.
fn last_change(
    past: Past<'_>,
    caller: Caller<'_>,
    spec: &UndoSpec,
    key: Option<&Key>,
) -> Result<RecordedChange, Status> {
    let (scope, authors) = match key {
        Some(key) => (Scope::object(key), Authors::Clients),
        None => (Scope::default(), Authors::User(caller.user.into())),
    };
    let has_field = |change: &RecordedChange| {
        let fields = || describe::fields(past, change, Detail::Usual);
        spec.field
            .as_ref()
            .is_none_or(|wanted| fields().iter().any(|one| one.path.overlaps(wanted)))
    };
    let is_meant = |change: &RecordedChange| can_be_undone(past, change) && has_field(change);

    let query = ChangeQuery { authors, without_resources: NOISE, ..ChangeQuery::newest(scope, 1) };
    let advice = "find the change with `rutter log` and that revision as --until, and give its own";
    Scan::filtered(past, query, &is_meant).advice(advice).next().unwrap_or_else(|| {
        let author = if key.is_some() { "a client" } else { caller.user };
        let message = format!(
            "the history has no such change by {author} since {}; find the revision with \
             `rutter log`",
            crate::moment::describe_oldest(past),
        );
        Err(Status::new(404, Reason::NotFound, message))
    })
}

fn command_of(past: Past<'_>, origin: &RecordedChange) -> Result<Vec<RecordedChange>, Status> {
    collect(past, ChangeQuery::revisions(origin.command.first, origin.command.last), |_| true)
}

/// A transaction is an operation of its own, however soon the next one follows.
pub(crate) fn operation_around(
    past: Past<'_>,
    origin: &RecordedChange,
) -> Result<Vec<RecordedChange>, Status> {
    if transaction_of(&origin.command).is_some() {
        return command_of(past, origin);
    }
    if let Some(changes) = helm::run_around(past, origin)? {
        return Ok(changes);
    }
    let mut changes = operation::around(past, origin.event.revision)?;
    changes.retain(|change| transaction_of(&change.command).is_none());
    Ok(changes)
}

/// Remarks that the author changed other objects of the same namespace along with `origin`. Changes
/// that are only in other namespaces are usually separate commands.
fn suggest_operation(
    past: Past<'_>,
    origin: &RecordedChange,
    spec: &UndoSpec,
    status: &mut TransactionStatus,
) {
    // The undo does not depend on this remark.
    let changes = operation_around(past, origin).unwrap_or_default();
    let others = changes.iter().filter(|change| {
        change.command.first != origin.command.first
            && change.event.object.key != origin.event.object.key
            && can_be_undone(past, change)
    });
    let others: BTreeSet<_> = others.map(|change| &change.event.object.key).collect();
    let own = &origin.event.object.key;
    let (near, far): (Vec<&Key>, Vec<&Key>) =
        others.iter().copied().partition(|other| other.namespace == own.namespace);
    let (Some(neighbour), None) = (near.first(), &spec.field) else { return };

    let mut names = describe::short_name(past.kinds, neighbour);
    if let Some(other) = far.last() {
        let place = if other.namespace.is_empty() { "the cluster" } else { &*other.namespace };
        names = format!("{names}, and {} in {place}", describe::short_name(past.kinds, other));
    }
    let mut namespaces: BTreeSet<&str> = far.iter().map(|other| &*other.namespace).collect();
    namespaces.insert(&*own.namespace);
    namespaces.remove("");
    let extent = match namespaces.len() {
        0 => "without a namespace".to_owned(),
        1 => "in 1 namespace".to_owned(),
        count => format!("in {count} namespaces"),
    };
    let message = format!(
        "the same operation changed {names} (in all {} objects {extent}); `{}` lists them",
        others.len() + 1,
        Command::new("rutter undo")
            .word(origin.event.revision)
            .flags(&["--operation", "--dry-run"]),
    );
    status.remark(Topic::Note, message);
}
