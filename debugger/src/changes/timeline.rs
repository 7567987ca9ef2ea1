//! Counts the changes of each minute, newest first: the kind Timeline.
//!
//! It counts only the changes that the caller may read. Unless that is the whole cluster, a page
//! covers about 32,000 changes, and the next page may continue its last minute.
use crate::changes::selection::{ListRequest, Page, Selection};
use crate::past::Past;
use crate::scan::{Scan, ScanStep, describe_damage};
use api::status::Status;
use model::revision::Revision;
use serde::{Deserialize, Serialize};
use store::history::query::{ChangeQuery, MinuteCounts, Scope};

/// A minute in which an object changed that the caller may read. A page may end within a minute.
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

/// Counts the changes in each minute.
///
/// # Errors
/// 400 for other terms than `since` and `until`, and the errors of `moment::resolve`.
pub fn list(past: Past<'_>, request: &ListRequest) -> Result<Page<Minute>, Status> {
    let others = Selection { since: None, until: None, ..request.selection.clone() };
    if others != Selection::default() || !request.labels.is_empty() {
        return Err(Status::bad_request("a timeline has only since and until; list changes"));
    }
    let (after, through) = request.revisions(past)?;
    let namespace = request.namespace.as_deref();

    // The counts of the history include all objects.
    let (minutes, rest, damage) = if past.access.may_read_all() {
        let counted = past.counts_by_minute(namespace, after, through)?;
        (counted.items, counted.unexamined, counted.damage)
    } else {
        let scope = namespace.map(Scope::namespace).unwrap_or_default();
        let query = ChangeQuery { after, through, ..ChangeQuery::newest(scope, usize::MAX) };
        let mut scan = Scan::new(past, query).skipping_damage();
        let mut minutes = Vec::new();
        while let ScanStep::Change(change) = scan.step()? {
            MinuteCounts::count(&mut minutes, &change);
        }
        (minutes, scan.rest(), scan.damage())
    };

    let mut page = Page::new();
    page.next = rest.map(|rest| rest.to_string());
    page.omission = damage.map(describe_damage);
    for counts in minutes {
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
