//! Resolves a moment to a revision. A moment is a revision, an RFC 3339 time, an age such as
//! `-15m`, or the name of a mark.
//!
//! The marks of a namespace are the entries of its ConfigMap `rutter-marks`, so they need no
//! rights, quota or format of their own.
use crate::lookup::{last_version, nearest};
use crate::past::Past;
use api::as_of::AsOf;
use api::status::{Reason, Status};
use api::typed::core_v1::ConfigMap;
use model::object::key::Key;
use model::revision::{Millis, Revision};
use std::collections::BTreeMap;
use store::history::query::ChangeQuery;

/// The name of the ConfigMap that maps the names of marks to revisions.
pub const MARKS: &str = "rutter-marks";

/// Returns the revision that was the newest at the moment. A mark is looked up in `namespace` and
/// in `default`, which must agree.
///
/// # Errors
/// 400 for an invalid or future moment or an unknown mark, 410 before the retained history.
pub fn resolve(past: Past<'_>, namespace: &str, text: &str) -> Result<Revision, Status> {
    resolve_retained(past, namespace, text)?.ok_or_else(|| {
        let oldest = describe_oldest(past);
        let message = format!("{text} is before {oldest}; give a later moment");
        Status::new(410, Reason::Expired, message)
    })
}

/// As `resolve`, but `None` for a moment before the retained history.
///
/// # Errors
/// 400 for an invalid or future moment or an unknown mark.
pub fn resolve_retained(
    past: Past<'_>,
    namespace: &str,
    text: &str,
) -> Result<Option<Revision>, Status> {
    let newest = past.present.revision();
    let revision = match AsOf::parse(text) {
        Some(AsOf::Revision(revision)) => Some(Revision(revision)),
        Some(AsOf::At(time)) if Millis(time) > past.now => None,
        Some(AsOf::At(time)) => Some(at_time(past, Millis(time))?),
        Some(AsOf::Ago(ago)) => Some(at_time(past, Millis(past.now.0.saturating_sub(ago)))?),
        None if is_mark_name(text) => Some(mark(past, namespace, text)?),
        None => {
            return Err(Status::bad_request(format!(
                "invalid moment {text:?}; write a revision, an age like -15m, a time like \
                 2026-12-18T14:02:11Z, or a mark"
            )));
        }
    };
    let revision = revision.filter(|revision| *revision <= newest).ok_or_else(|| {
        Status::bad_request(format!(
            "{text} is in the future: the newest revision is {newest}; give an earlier moment"
        ))
    })?;
    Ok((revision >= oldest(past)).then_some(revision))
}

/// Returns the revision that was the newest at `time`; 0 before the retained history.
///
/// # Errors
/// 503 if the log cannot be read.
pub fn at_time(past: Past<'_>, time: Millis) -> Result<Revision, Status> {
    match past.revision_at_time(time) {
        Err(status) if status.code == 410 => Ok(Revision(0)),
        result => result,
    }
}

/// Returns the time of a revision, if its change is retained.
///
/// # Errors
/// 503 if the log cannot be read.
pub fn time_of(past: Past<'_>, revision: Revision) -> Result<Option<Millis>, Status> {
    let changes = past.readable_changes(&ChangeQuery::revisions(revision, revision))?;
    Ok(changes.first().map(|change| change.event.time))
}

/// Returns the first revision whose view can be read.
#[must_use]
pub fn oldest(past: Past<'_>) -> Revision {
    past.history.oldest().max(Revision(1))
}

/// Returns words such as `the oldest kept moment, revision 1 at 2026-12-18T14:02:11Z`.
#[must_use]
pub fn describe_oldest(past: Past<'_>) -> String {
    let revision = oldest(past);
    // These words are part of another error, which matters more than an unknown time.
    let time = past.view_at(revision, &[]).map(|view| format!(" at {}", view.time().rfc3339()));
    format!("the oldest kept moment, revision {revision}{}", time.unwrap_or_default())
}

/// Whether a mark may have this name. It starts with a letter, unlike all other moments.
#[must_use]
pub fn is_mark_name(name: &str) -> bool {
    name.starts_with(|letter: char| letter.is_ascii_alphabetic())
        && api::validation::names::config_key(name).is_empty()
        && !matches!(name, "now" | "yesterday")
}

/// Whether the object holds the marks of its namespace.
#[must_use]
pub fn holds_marks(key: &Key) -> bool {
    &*key.resource == ConfigMap::RESOURCE && &*key.name == MARKS
}

/// If `text` is a mark, returns words that name its time and the namespace whose users can set it.
pub(crate) fn describe_mark(
    past: Past<'_>,
    namespace: &str,
    text: &str,
    revision: Revision,
) -> Result<Option<String>, Status> {
    if !is_mark_name(text) {
        return Ok(None);
    }
    let shared = last_version(past, &Key::new(ConfigMap::RESOURCE, "default", MARKS))?;
    let is_shared = shared.is_some_and(|marks| {
        marks.value_at(&["data", text]).as_str() == Some(&revision.to_string())
    });
    let namespace = if is_shared { "default" } else { namespace };
    let time = time_of(past, revision)?.map(|time| format!("{}, ", time.rfc3339()));
    Ok(Some(format!(" ({}the mark {text} of the namespace {namespace})", time.unwrap_or_default())))
}

fn mark(past: Past<'_>, namespace: &str, name: &str) -> Result<Revision, Status> {
    let mut marks = BTreeMap::new();
    for namespace in ["default", namespace] {
        // The marks of a deleted namespace help to restore it.
        let object = last_version(past, &Key::new(ConfigMap::RESOURCE, namespace, MARKS))?;
        let data = object.map(|object| object.value_at(&["data"])).unwrap_or_default();
        for (own, revision) in data.as_object().into_iter().flatten() {
            let Some(revision) = revision.as_str().and_then(|text| text.parse().ok()) else {
                continue;
            };
            // A tenant must not choose the moment that an administrator means.
            if let Some(other) = marks.insert(own.clone(), Revision(revision))
                && own == name
                && other.0 != revision
            {
                return Err(Status::bad_request(format!(
                    "the mark {name} is ambiguous: it is revision {other} in the namespace \
                     default, and {revision} in {namespace}; give the revision"
                )));
            }
        }
    }
    marks.get(name).copied().ok_or_else(|| {
        let next = match nearest(name, marks.keys().map(String::as_str)) {
            Some(nearest) => format!("the nearest mark is {nearest}"),
            None => "write a revision, an age like 15m, or a time like 14:02, or name the mark's \
                     namespace with -n"
                .into(),
        };
        Status::bad_request(format!("invalid moment {name:?}: no mark has this name; {next}"))
    })
}
