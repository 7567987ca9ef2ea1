//! Counts the changes of each minute, newest first: the kind Timeline.
use crate::changes::selection::{ListRequest, Page, Selection};
use crate::past::Past;
use api::status::Status;
use api::typed::core_v1::Namespace;
use model::object::key::Key;
use model::revision::Revision;
use serde::{Deserialize, Serialize};
use store::history::query::{ChangeQuery, Scope};

/// A minute in which something changed. The counts include objects that the caller may not read.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Minute {
    /// The first revision that is counted.
    pub revision: Revision,
    /// The start of the minute, in RFC 3339.
    pub time: String,
    /// Changes by people and their programs.
    pub clients: u64,
    /// Changes by controllers, the scheduler, nodes and members.
    pub components: u64,
    /// Events of the type `Warning` that were created or repeated.
    pub warnings: u64,
}

/// # Errors
/// 400 for other terms than `since` and `until`, and the errors of `moment::resolve`.
pub fn list(past: Past<'_>, request: &ListRequest) -> Result<Page<Minute>, Status> {
    let others = Selection { since: None, until: None, ..request.selection.clone() };
    if others != Selection::default() || !request.labels.is_empty() {
        return Err(Status::bad_request("a timeline has only since and until; list changes"));
    }
    let (mut after, through) = request.revisions(past)?;
    if let Some(namespace) = &request.namespace {
        // The counts of an earlier namespace of the same name are another tenant's.
        let scope = Scope::object(&Key::new(Namespace::RESOURCE, "", namespace));
        let query = ChangeQuery { after, only_deletions: true, ..ChangeQuery::newest(scope, 1) };
        if let Some(deletion) = past.changes(&query)?.first()
            && !past.access.may_read(&deletion.event.object)
        {
            after = deletion.event.revision;
        }
    }

    let counted = past.counts_by_minute(request.namespace.as_deref(), after, through)?;
    let mut page = Page::new();
    page.next = counted.unexamined.map(|rest| rest.to_string());
    for counts in counted.items {
        page.push(Minute {
            revision: counts.first,
            time: counts.minute.rfc3339(),
            clients: counts.of_clients,
            components: counts.of_components,
            warnings: counts.warnings,
        });
        if page.is_full(request) {
            page.next = Some((counts.first.0 - 1).to_string());
            break;
        }
    }
    Ok(page)
}
