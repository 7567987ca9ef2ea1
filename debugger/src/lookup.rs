//! Finds the last version of an object, and the name that a user may have meant.
use crate::limits::SIMILAR_CHARS_MAX;
use crate::past::Past;
use api::status::Status;
use model::object::Object;
use model::object::key::Key;
use std::sync::Arc;
use store::history::query::{ChangeQuery, Scope};

/// Returns the present object, or else its last version, if the caller may read it.
///
/// # Errors
/// 410 if a damaged part of the log may hold a later version, and 503 if the log cannot be read.
pub fn last_version(past: Past<'_>, key: &Key) -> Result<Option<Arc<Object>>, Status> {
    let last = match past.present.get_key(key) {
        Some(present) => Some(present.clone()),
        None => {
            let query = ChangeQuery::newest(Scope::object(key), 1);
            // Most names that are looked up never existed, and damage must not make that an error.
            // But a version that was found is the last only if no newer part is damaged.
            if past.readable_changes(&query)?.is_empty() {
                return Ok(None);
            }
            let newest = past.changes(&query)?;
            newest.first().map(|change| change.event.object.clone())
        }
    };
    Ok(last.filter(|object| past.access.may_read(object)))
}

/// Returns the first of the names that are most like `wanted`. A name that begins with it, as that
/// of a pod begins with its Deployment's, counts as one edit.
pub(crate) fn nearest<'n>(wanted: &str, names: impl Iterator<Item = &'n str>) -> Option<&'n str> {
    names.min_by_key(|name| if name.starts_with(wanted) { 1 } else { edit_distance(wanted, name) })
}

/// Returns Levenshtein's distance. Its cost is quadratic, so only the beginnings are compared.
fn edit_distance(left: &str, right: &str) -> usize {
    let [left, right] =
        [left, right].map(|name| &name[..name.floor_char_boundary(SIMILAR_CHARS_MAX)]);
    strsim::levenshtein(left, right)
}
