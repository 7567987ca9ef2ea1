//! Finds the changes that an undo takes back.
use super::messages::{Topic, TransactionStatus, UndoSpec};
use super::plan::{COMPLETION, collect, transaction_of};
use super::version::essential;
use super::{helm, kinds, volumes};
use crate::describe::{self, Author, Detail};
use crate::limits::LATER_CHANGES_MAX;
use crate::past::{Past, ReadAccess};
use crate::scan::Scan;
use crate::{operation, reference};
use api::format::shell::Command;
use api::status::{Reason, Status};
use model::object::Object;
use model::object::key::Key;
use model::revision::Revision;
use model::watch_event::{EventType, WatchEvent};
use std::collections::BTreeSet;
use std::sync::Arc;
use store::history::query::{Authors, ChangeQuery, RecordedChange, Scope};

/// The user who asks, and the namespace of the request.
#[derive(Clone, Copy)]
pub struct Caller<'a> {
    pub user: &'a str,
    pub namespace: &'a str,
}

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

/// Returns at least one change, oldest first. Sets `status.undo`.
pub(super) fn select(
    past: Past<'_>,
    caller: Caller<'_>,
    spec: &UndoSpec,
    status: &mut TransactionStatus,
) -> Result<Vec<RecordedChange>, Status> {
    let object = spec.object.as_ref().map(|text| reference::find(past, caller.namespace, text));
    let mut key = object.transpose()?.map(|object| object.key.clone());
    let unfiltered = Past { access: &Unfiltered(past.access), ..past };
    let mut pinned = spec.clone();

    let mut changes = if let Some(through) = spec.through {
        if spec.operation {
            return Err(Status::bad_request(
                "a range is no operation; give one revision, or leave out --operation",
            ));
        }
        let first = spec.revision.filter(|first| *first <= through).ok_or_else(|| {
            Status::bad_request("a range needs its first revision; write the lower one first")
        })?;
        range(unfiltered, caller.namespace, Revision(first), Revision(through))?
    } else {
        let origin = origin(past, caller, spec, key.as_ref())?;
        pinned.revision = Some(origin.event.revision.0);
        pinned.operation |= spec.revision.is_none() && key.is_none();
        if spec.operation && spec.revision.is_none() && spec.field.is_none() {
            // The object only says which operation is meant.
            key = None;
            pinned.object = None;
        }
        if pinned.operation {
            operation_around(unfiltered, &origin)?
        } else {
            suggest_operation(past, &origin, spec, status);
            command_of(unfiltered, &origin)?
        }
    };
    status.undo = Some(pinned);

    changes.retain(|change| key.as_ref().is_none_or(|key| *key == change.event.object.key));
    changes.retain(|change| can_be_undone(past, change));
    // The version before a change may be that of an earlier namespace.
    let is_hidden = |change: &RecordedChange| {
        let mut versions = change.event.before.iter().chain([&change.event.object]);
        versions.any(|version| !past.access.may_read(version))
    };
    let hidden: Vec<_> = changes.extract_if(.., |change| is_hidden(change)).collect();
    if changes.is_empty() {
        return Err(Status::bad_request(
            "no client has changed anything there that can be taken back, as a status or an event \
             cannot; `rutter log --by people` lists the changes",
        ));
    }
    if hidden.iter().any(|change| &*change.event.object.key.namespace == caller.namespace) {
        let message = "these changes include objects that you may not read; name one object, as \
                       in `rutter undo deployment/web`";
        return Err(Status::new(403, Reason::Forbidden, message));
    }
    Ok(changes)
}

/// Whether the change removes the object, or marks it for deletion.
pub(super) fn is_deletion(event: &WatchEvent) -> bool {
    event.event_type == EventType::Deleted || event.object.facet.deleting.is_some()
}

/// Returns the change that the caller names or means.
fn origin(
    past: Past<'_>,
    caller: Caller<'_>,
    spec: &UndoSpec,
    key: Option<&Key>,
) -> Result<RecordedChange, Status> {
    if let Some(revision) = spec.revision {
        let change = operation::change_at(past, Revision(revision))?;
        if !change.command.is_of_client() {
            return Err(Status::bad_request(format!(
                "revision {revision} was written by {}, which would write it again; `{}` finds the \
                 change that led to it",
                Author::of(&change.command),
                Command::new("rutter why").word(revision)
            )));
        }
        return Ok(change);
    }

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
    let query = ChangeQuery { authors, ..ChangeQuery::newest(scope, LATER_CHANGES_MAX) };
    let found = Scan::new(past, query).find(|change| change.as_ref().map_or(true, is_meant));
    found.unwrap_or_else(|| {
        let author = if key.is_some() { "a client" } else { caller.user };
        let message = format!(
            "the history has no such change by {author}; find the revision with `rutter log`"
        );
        Err(Status::new(404, Reason::NotFound, message))
    })
}

/// The clients' changes in a namespace, and those of the same users to cluster-scoped objects.
fn range(
    past: Past<'_>,
    namespace: &str,
    first: Revision,
    last: Revision,
) -> Result<Vec<RecordedChange>, Status> {
    // Otherwise the part of the range that is no longer retained would be left out silently.
    if first <= past.history.oldest() {
        let oldest = crate::moment::describe_oldest(past);
        let message = format!("revision {first} is not after {oldest}; give a later revision");
        return Err(Status::new(410, Reason::Expired, message));
    }
    let query = |namespace| ChangeQuery {
        scope: Scope::namespace(namespace),
        authors: Authors::Clients,
        ..ChangeQuery::revisions(first, last)
    };
    let mut changes = collect(past, query(namespace), |change| can_be_undone(past, change))?;
    let users: BTreeSet<_> = changes.iter().map(|change| change.command.actor.clone()).collect();
    let is_related = |change: &RecordedChange| {
        users.contains(&change.command.actor) || *change.event.object.key.name == *namespace
    };
    changes.extend(collect(past, query(""), is_related)?);
    changes.sort_by_key(|change| change.event.revision);
    Ok(changes)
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

/// Whether a client has created the object, deleted it, or changed more than its status.
pub(crate) fn can_be_undone(past: Past<'_>, change: &RecordedChange) -> bool {
    let event = &change.event;
    let transaction = transaction_of(&change.command);
    if !change.command.is_of_client()
        || kinds::is_never_undone(&event.object)
        || transaction.as_deref() == Some(COMPLETION)
        || transaction.is_some() && volumes::is_reserved_by_restore(&event.object)
    {
        return false;
    }
    event.before.as_ref().is_none_or(|before| {
        let differs = || essential(past.kinds, before) != essential(past.kinds, &event.object);
        before.facet.deleting.is_none() && (is_deletion(event) || differs())
    })
}
