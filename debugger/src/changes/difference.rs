//! Compares two moments, object by object: the kind Difference.
use crate::changes::selection::{ListRequest, Page, Subjects, invalid_token};
use crate::changes::summary::{ObjectDifference, Versions};
use crate::limits::SCAN_BYTES_MAX;
use crate::moment;
use crate::past::Past;
use api::status::Status;
use model::object::Object;
use model::object::key::Key;
use model::revision::Revision;
use std::sync::Arc;

/// The two moments, and the last object of the previous page.
struct Position {
    since: Revision,
    until: Revision,
    after: Option<Key>,
}

/// Returns the objects that differ between `since` and `until`, ordered by key. Without `since`
/// nothing differs.
///
/// # Errors
/// 400 for terms that select changes, 404 for an unknown object, and the errors of
/// `moment::resolve`.
pub fn list(past: Past<'_>, request: &ListRequest) -> Result<Page<ObjectDifference>, Status> {
    let selection = &request.selection;
    if selection.by.is_some() || selection.search.is_some() || selection.deleted {
        let message = "a difference has no terms by, search and deleted; list changes";
        return Err(Status::bad_request(message));
    }
    let subjects = Subjects::of(past, request)?;
    let Position { since, until, after } = Position::of(past, request)?;
    let old = past.view_at(since, &subjects.scopes)?;
    let new = past.view_at(until, &subjects.scopes)?;

    let mut page = Page::new();
    let mut bytes = 0;
    for (old, new) in old.diff(&new) {
        let key = &Versions { old, new }.last().key;
        // The labels of a hidden version must not select the other one.
        let [old, new] = [old, new].map(|one| one.filter(|object| past.access.may_read(object)));
        let is_selected = |object: &Arc<Object>| {
            subjects.contain(object)
                && !subjects.omit_as_owned(object)
                && (selection.object.is_some() || !moment::holds_marks(key))
        };
        if after.as_ref().is_some_and(|after| key <= after)
            || !old.into_iter().chain(new).any(is_selected)
        {
            continue;
        }
        let versions = Versions { old, new };
        if !versions.may_differ(selection.detail()) {
            continue;
        }

        if let Some(difference) = versions.describe_selected(past, selection) {
            page.push(difference);
        }
        bytes += old.into_iter().chain(new).map(|object| object.bytes.len()).sum::<usize>();
        if page.is_full(request) || bytes >= SCAN_BYTES_MAX {
            let Key { resource, namespace, name } = key;
            page.next = Some(format!("{since}/{until}/{resource}/{namespace}/{name}"));
            break;
        }
    }
    Ok(page)
}

impl Position {
    fn of(past: Past<'_>, request: &ListRequest) -> Result<Self, Status> {
        if let Some(token) = &request.from {
            return Self::parse(token).ok_or_else(invalid_token);
        }
        let until = request.until(past)?;
        let resolve = |since| match moment::oldest(past) {
            // No history is missing, so an earlier moment is before the cluster began.
            first @ Revision(1) => {
                Ok(moment::resolve_retained(past, request.home(), since)?.unwrap_or(first))
            }
            _ => moment::resolve(past, request.home(), since),
        };
        let since = request.selection.since.as_deref().map_or(Ok(until), resolve)?;
        Ok(Self { since, until, after: None })
    }

    fn parse(token: &str) -> Option<Self> {
        let mut parts = token.splitn(5, '/');
        let since = Revision(parts.next()?.parse().ok()?);
        let until = Revision(parts.next()?.parse().ok()?);
        Some(Self {
            since,
            until,
            after: Some(Key::new(parts.next()?, parts.next()?, parts.next()?)),
        })
    }
}
