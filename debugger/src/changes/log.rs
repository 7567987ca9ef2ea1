//! Lists changes with their authors, newest first: the kinds Change and Version.
//!
//! The creation of a namespace also writes `serviceaccount/default` and
//! `configmap/kube-root-ca.crt`, with the same author. They are listed only with `--all` or `--by`,
//! or by name. The continue token of a list may be the revision of a change that the caller may not
//! read.
use crate::changes::accesses::{self, AccessList, AccessPeriod};
use crate::changes::author::{NamedAuthor, SERVICE_ACCOUNTS};
use crate::changes::selection::{ListRequest, Page, Selection, Subjects};
use crate::changes::summary::{Action, ObjectDifference, Versions};
use crate::changes::{author_names, search};
use crate::describe::{self, Author, Detail};
use crate::limits::REQUESTERS_MAX;
use crate::moment;
use crate::operation::change_at;
use crate::past::Past;
use crate::scan::{Scan, ScanStep, describe_damage};
use crate::undo::kinds::is_initial;
use api::status::{Reason, Status};
use model::object::Object;
use model::revision::Revision;
use model::watch_event::EventType;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use store::history::query::{Authors, ChangeQuery, RecordedChange, Scope};

/// The value of `by` that selects all users but Rutter's components and service accounts.
const PEOPLE: &str = "people";

/// When a change was made, and by whom.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Origin {
    pub revision: Revision,
    /// RFC 3339.
    pub time: String,
    pub author: Author,
    /// The author, as sentences name them.
    pub who: String,
}

/// One revision.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Change {
    #[serde(flatten)]
    pub origin: Origin,
    #[serde(flatten)]
    pub difference: ObjectDifference,
    /// The request that began this deletion. Only a list of deletions has it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub requested: Option<Origin>,
    /// The object after the change, or before its deletion. Only a Version has it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub content: Option<Value>,
}

/// Whether an answer has the whole objects.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Content {
    Omitted,
    Included,
}

/// Returns the newest selected changes.
///
/// # Errors
/// 404 for an unknown object or author, 400 for an ambiguous author, and the errors of
/// `moment::resolve`.
pub fn list(
    past: Past<'_>,
    request: &ListRequest,
    content: Content,
) -> Result<Page<Change>, Status> {
    let selection = &request.selection;
    let subjects = Subjects::of(past, request)?;
    let (after, through) = request.revisions(past)?;
    let name = selection.by.as_deref().filter(|name| *name != PEOPLE);
    let author = name.map(|name| author_names::find(past, name)).transpose()?;
    let wanted = |change: &RecordedChange| {
        author.as_ref().is_none_or(|author| author.has_written(&change.command))
            && is_wanted(selection, &subjects, change)
    };
    let scan = |scope: &Scope| {
        let query = ChangeQuery {
            after,
            through,
            authors: author.as_ref().map_or_else(|| authors(selection), NamedAuthor::authors),
            // A user often only requests a deletion, and a controller completes it.
            only_deletions: selection.deleted && selection.by.is_none(),
            without_resources: subjects.without_resources(),
            ..ChangeQuery::newest(scope.clone(), usize::MAX)
        };
        Scan::filtered(past, query, &wanted).skipping_damage()
    };
    let mut scans: Vec<_> = subjects.scopes.iter().map(scan).collect();

    let mut page = Page::new();
    // The search for the request behind a deletion is costly, so such a page ends sooner.
    let items_max = if selection.deleted { REQUESTERS_MAX } else { usize::MAX };
    while !page.is_full(request)
        && page.items.len() < items_max
        && let ScanStep::Change(change) = Scan::step_of(&mut scans)?
    {
        if let Some(words) = &selection.search
            && !search::matches(
                past,
                &change,
                versions(&change).action(),
                words,
                selection.detail(),
            )
        {
            continue;
        }
        let Some(difference) = versions(&change).describe_selected(past, selection) else {
            continue;
        };
        let mut item = Change::new(&change, difference, content);
        if selection.deleted {
            item.add_requester(past, &change)?;
        }
        page.push(item);
    }
    page.next = scans.iter().filter_map(Scan::rest).max().map(|rest| rest.to_string());
    page.omission = scans.iter().find_map(Scan::damage).map(describe_damage);
    if let Some(author) = &author
        && asks_for_accesses(request)
    {
        let period = AccessPeriod::new(past, selection.since.as_deref(), after, through)?;
        page.accesses = Some(accesses_in(past, author, period, request, &subjects)?);
    }
    Ok(page)
}

/// Returns the change whose name is its revision. Its object must be in `namespace`, or in none.
///
/// # Errors
/// 400 for another name, or as `operation::change_at`.
pub fn get(
    past: Past<'_>,
    namespace: &str,
    name: &str,
    content: Content,
) -> Result<Change, Status> {
    let revision = name.parse().map_err(|_| {
        let next = "to select an object, list with --field-selector object=KIND/NAME";
        Status::bad_request(format!("{name:?} is not a revision; {next}"))
    })?;
    let change = change_at(past, Revision(revision))?;
    let own = &*change.event.object.key.namespace;
    if !own.is_empty() && own != namespace {
        let message = format!("revision {revision} is in another namespace; add -n {own}");
        return Err(Status::new(404, Reason::NotFound, message));
    }
    let selection = Selection { all: true, ..Selection::default() };
    Ok(Change::new(&change, versions(&change).describe(past, &selection), content))
}

impl Origin {
    pub(super) fn of(change: &RecordedChange) -> Self {
        let author = Author::of(&change.command);
        let revision = change.event.revision;
        let time = change.event.time.rfc3339();
        Self { revision, time, who: author.to_string(), author }
    }
}

impl Change {
    pub(super) fn new(
        change: &RecordedChange,
        difference: ObjectDifference,
        content: Content,
    ) -> Self {
        let object = &change.event.object;
        let content =
            (content == Content::Included).then(|| describe::masked(&object.key, object.value()));
        Self { origin: Origin::of(change), difference, requested: None, content }
    }

    fn add_requester(&mut self, past: Past<'_>, deletion: &RecordedChange) -> Result<(), Status> {
        let object = &deletion.event.object;
        if self.difference.action != Action::Deleted || object.facet.deleting.is_none() {
            return Ok(());
        }
        let began = |change: &RecordedChange| {
            change.event.object.uid == object.uid
                && past.access.may_read(&change.event.object)
                && versions(change).action() == Action::Terminating
        };
        let query = ChangeQuery::newest(Scope::object(&object.key), 1);
        let query = ChangeQuery { through: object.revision, ..query };
        self.requested = past.search(&query, &began)?.items.first().map(Origin::of);
        if let Some(Origin { who, revision, .. }) = &self.requested {
            self.difference.summary = format!("deleted, as {who} requested at revision {revision}");
        }
        Ok(())
    }
}

/// Whether an update has left all as it was but the status and the server's bookkeeping.
pub(crate) fn has_only_new_status(change: &RecordedChange) -> bool {
    !versions(change).may_differ(Detail::Usual)
}

pub(super) fn versions(change: &RecordedChange) -> Versions<'_> {
    let event = &change.event;
    let new = (event.event_type != EventType::Deleted).then_some(&event.object);
    Versions { old: event.before.as_ref(), new }
}

/// An access has no fields and no labels, and only the first page has the accesses.
fn asks_for_accesses(request: &ListRequest) -> bool {
    let Selection { field, search, deleted, .. } = &request.selection;
    let is_about_content = field.is_some() || search.is_some() || !request.labels.is_empty();
    request.from.is_none() && !is_about_content && !deleted
}

fn accesses_in(
    past: Past<'_>,
    author: &NamedAuthor,
    period: AccessPeriod,
    request: &ListRequest,
    subjects: &Subjects<'_>,
) -> Result<AccessList, Status> {
    let mut list = accesses::list(past, author, period, &subjects.scopes)?;
    // `since=0` asks for whatever is retained.
    let has_start = request.selection.since.as_deref().is_some_and(|since| since != "0");
    if has_start && period.after < past.history.oldest() {
        list.omissions.push(format!("the history begins with {}", moment::describe_oldest(past)));
    }
    Ok(list)
}

/// An overview shows what clients did. A more specific question is about all authors.
fn authors(selection: &Selection) -> Authors {
    let Selection { object, field, deleted, all, by, .. } = selection;
    let is_specific = object.is_some() || field.is_some() || *deleted || *all;
    if is_specific && by.is_none() { Authors::All } else { Authors::Clients }
}

/// The tests that need no decoding.
fn is_wanted(selection: &Selection, subjects: &Subjects<'_>, change: &RecordedChange) -> bool {
    let versions = versions(change);
    if selection.by.as_deref() == Some(PEOPLE) && change.command.actor.starts_with(SERVICE_ACCOUNTS)
    {
        return false;
    }
    // The command that creates a namespace also writes these objects, which nobody has asked for.
    let came_with_namespace = versions.old.is_none()
        && change.event.revision > change.command.first
        && is_initial(&change.event.object.key);
    if came_with_namespace && subjects.is_overview() && selection.by.is_none() {
        return false;
    }
    if selection.deleted {
        let is_deletion = matches!(versions.action(), Action::Deleted | Action::Terminating);
        if !is_deletion || selection.by.is_none() && subjects.omit_as_owned(versions.last()) {
            return false;
        }
    }
    // A change that removes a label is of interest to those who select by it.
    let contain = |object: &std::sync::Arc<Object>| subjects.contain(object);
    versions.old.into_iter().chain(versions.new).any(contain)
        && versions.may_differ(selection.detail())
}
