//! Finds the changes of one run of Helm. Pauses do not delimit it: `--wait` pauses for minutes, and
//! a script starts the next run at once. But the release's Secret is marked while Helm runs.
//!
//! The undo of a run gives the fields their earlier managers, so the next upgrade has no conflict.
//! That works after `install`, `upgrade`, `rollback` and `uninstall`.
use super::plan::collect;
use crate::describe::program;
use crate::past::Past;
use crate::scan::Scan;
use api::status::Status;
use api::typed::core_v1::Secret;
use model::object::Object;
use model::revision::Revision;
use model::watch_event::{EventType, WatchEvent};
use std::sync::Arc;
use store::history::query::{Authors, ChangeQuery, RecordedChange, Scope};

const ADVICE: &str = "give the range of the revisions that Helm has written";

#[derive(PartialEq, Eq)]
pub(crate) struct Release {
    pub(crate) namespace: String,
    pub(crate) name: String,
}

/// Returns the changes of the install, upgrade, rollback or uninstall that made `origin`, oldest
/// first, or `None` if Helm did not make it. Hooks are not part of a release, and are left out.
pub(crate) fn run_around(
    past: Past<'_>,
    origin: &RecordedChange,
) -> Result<Option<Vec<RecordedChange>>, Status> {
    let Some(release) = release_of(past, &origin.event.object) else { return Ok(None) };
    let is_of_release = |change: &RecordedChange| {
        program(&change.command) == program(&origin.command)
            && release_of(past, &change.event.object).as_ref() == Some(&release)
    };
    let authors = Authors::User(origin.command.actor.clone());

    let records = Scope::resource(Secret::RESOURCE, Some(&release.namespace));
    let records = ChangeQuery {
        through: origin.event.revision,
        authors: authors.clone(),
        ..ChangeQuery::newest(records, 1)
    };
    let is_start = |change: &RecordedChange| is_of_release(change) && starts_run(&change.event);
    let start = Scan::filtered(past, records, &is_start).advice(ADVICE).next();
    let Some(start) = start.transpose()? else { return Ok(None) };
    let through = end_of_run(past, &start.event)?;
    if through < origin.event.revision {
        return Ok(None);
    }

    let query = ChangeQuery { authors, ..ChangeQuery::revisions(start.event.revision, through) };
    collect(past, query, is_of_release).map(Some)
}

/// Returns the revision at which the record lost its mark, or the newest one if Helm was killed.
fn end_of_run(past: Past<'_>, start: &WatchEvent) -> Result<Revision, Status> {
    let query = ChangeQuery::newest(Scope::object(&start.object.key), usize::MAX);
    let query = ChangeQuery { after: start.revision, ..query };
    let is_unmarked = |RecordedChange { event, .. }: &RecordedChange| {
        event.event_type == EventType::Deleted || !is_marked(&event.object)
    };
    let first = Scan::filtered(past, query, &is_unmarked).advice(ADVICE).last().transpose()?;
    Ok(first.map_or(past.present.revision(), |change| change.event.revision))
}

fn starts_run(event: &WatchEvent) -> bool {
    let status = |record: &Object| record.facet.label("status").map(str::to_owned);
    is_marked(&event.object) && event.before.as_deref().and_then(status) != status(&event.object)
}

fn is_marked(record: &Object) -> bool {
    let status = record.facet.label("status").unwrap_or_default();
    is_record(record) && (status.starts_with("pending-") || status == "uninstalling")
}

/// Whether the object is one of the Secrets in which Helm keeps the versions of a release.
pub(crate) fn is_record(object: &Object) -> bool {
    object.facet.label("owner") == Some("helm")
}

/// The release that a record describes, or to which another object belongs.
pub(crate) fn release_of(past: Past<'_>, object: &Arc<Object>) -> Option<Release> {
    if is_record(object) {
        let name = object.facet.label("name")?.into();
        return Some(Release { namespace: object.key.namespace.to_string(), name });
    }
    // The annotations of a Secret are encrypted, as its data is.
    let annotations = past.access.open(object)?.value_at(&["metadata", "annotations"]);
    Some(Release {
        namespace: annotations["meta.helm.sh/release-namespace"].as_str()?.into(),
        name: annotations["meta.helm.sh/release-name"].as_str()?.into(),
    })
}
