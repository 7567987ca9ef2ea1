//! Decides which changes an undo can take back at all.
use crate::changes::log::has_only_new_status;
use crate::deletion::is_deletion;
use crate::limits::{OPERATION_BYTES_MAX, OPERATION_CHANGES_MAX};
use crate::past::Past;
use crate::scan::{Scan, bytes_of};
use crate::undo::plan::{COMPLETION, too_large, transaction_of};
use crate::undo::version::essential;
use crate::undo::{kinds, recorded, volumes};
use api::status::Status;
use store::history::query::{ChangeQuery, RecordedChange};

pub(super) const SMALLER_PART: &str =
    "give a shorter period or fewer revisions, or use `rutter restore`";

/// Whether a client has created the object, deleted it, or changed more than its status.
pub(crate) fn can_be_undone(past: Past<'_>, change: &RecordedChange) -> bool {
    let event = &change.event;
    // Most changes are of this sort, and the test decodes nothing.
    let kind = past.kinds.by_resource(&event.object.key.resource);
    if kind.is_some_and(|kind| kind.subresource("status").is_some()) && has_only_new_status(change)
    {
        return false;
    }

    let transaction = transaction_of(&change.command);
    if !change.command.is_of_client()
        || kinds::is_never_undone(&event.object)
        || transaction.as_deref() == Some(COMPLETION)
        || transaction.is_some() && volumes::is_reserved_by_restore(&event.object)
        || recorded::is_routine(past, change)
    {
        return false;
    }
    event.before.as_ref().is_none_or(|before| {
        let differs = || essential(past.kinds, before) != essential(past.kinds, &event.object);
        before.facet.deleting.is_none() && (is_deletion(event) || differs())
    })
}

/// Returns the wanted changes of a query that can be undone, oldest first.
pub(super) fn collect_undoable(
    past: Past<'_>,
    query: ChangeQuery,
    is_wanted: &dyn Fn(&RecordedChange) -> bool,
) -> Result<Vec<RecordedChange>, Status> {
    let is_wanted = |change: &RecordedChange| is_wanted(change) && can_be_undone(past, change);
    let mut changes = Vec::new();
    let mut bytes = 0;
    for change in Scan::filtered(past, query, &is_wanted).advice(SMALLER_PART) {
        let change = change?;
        bytes += bytes_of(&change);
        changes.push(change);
        if changes.len() > OPERATION_CHANGES_MAX || bytes > OPERATION_BYTES_MAX {
            return Err(too_large(SMALLER_PART));
        }
    }
    changes.reverse();
    Ok(changes)
}
