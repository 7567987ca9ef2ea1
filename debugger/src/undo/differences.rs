//! Decides what a restore to a moment does with an object of its content that still exists.
use super::kinds;
use super::selection::can_be_undone;
use super::version::Version;
use crate::limits::SENTENCE_FIELDS_MAX;
use crate::moment::holds_marks;
use crate::past::Past;
use crate::scan::Scan;
use api::status::Status;
use model::object::Object;
use model::revision::Revision;
use std::sync::Arc;
use store::history::query::{Authors, ChangeQuery, RecordedChange, Scope};

pub(super) enum Reversion {
    /// It is as it was, or follows its owner.
    Needless,
    Possible,
    /// It differs and stays so, for this reason.
    Impossible(String),
}

/// Compares the object of `moment` with today's of its name.
pub(super) fn judge(
    past: Past<'_>,
    moment: Revision,
    [earlier, present]: [&Arc<Object>; 2],
) -> Result<Reversion, Status> {
    let key = &earlier.key;
    if earlier.revision == present.revision || holds_marks(key) {
        return Ok(Reversion::Needless);
    }
    let opened = Version::open(past, earlier).zip(Version::open(past, present));
    // The step reports the missing key.
    let Some((old, new)) = opened else { return Ok(Reversion::Possible) };
    let paths = old.differing_paths(past, &new);
    if paths.is_empty() && (old.has_owners_of(&new) || kinds::is_adopted(key)) {
        return Ok(Reversion::Needless);
    }

    // Controllers write such objects all the time, and follow their owners back.
    let is_same_object = earlier.uid == present.uid;
    let is_maintained = [earlier, present].map(|version| kinds::is_maintained(version));
    if is_maintained == [true, true] && !is_same_object {
        return Ok(Reversion::Needless);
    }
    let has_frozen_spec = kinds::mutable_fields(key).is_some();
    if (is_maintained.contains(&true) || has_frozen_spec)
        && is_same_object
        && !is_changed_by_client(past, moment, present)?
    {
        return Ok(Reversion::Needless);
    }

    let frozen: Vec<String> = match kinds::mutable_fields(key) {
        Some(mutable) => {
            let frozen =
                paths.iter().filter(|path| !mutable.iter().any(|one| path.starts_with(one)));
            frozen.map(ToString::to_string).collect()
        }
        None if is_maintained.contains(&true) => {
            return Ok(Reversion::Impossible("the cluster maintains it".into()));
        }
        None => Vec::new(),
    };
    Ok(match frozen.len() {
        0 => Reversion::Possible,
        1..=SENTENCE_FIELDS_MAX => {
            Reversion::Impossible(format!("{} cannot be changed", frozen.join(", ")))
        }
        count => {
            Reversion::Impossible(format!("{} and {} more cannot be changed", frozen[0], count - 1))
        }
    })
}

pub(super) fn is_changed_by_client(
    past: Past<'_>,
    after: Revision,
    object: &Object,
) -> Result<bool, Status> {
    let query = ChangeQuery::newest(Scope::object(&object.key), usize::MAX);
    let query = ChangeQuery { after, authors: Authors::Clients, ..query };
    let is_wanted = |change: &RecordedChange| can_be_undone(past, change);
    Ok(Scan::filtered(past, query, &is_wanted).next().transpose()?.is_some())
}
