//! Keeps a late edit of a manifest from bringing back an object that was deleted after that edit.
use super::identity::key_of;
use crate::error::Cause;
use api::kinds::registry::KindRegistry;
use consensus::Member;
use model::object::key::Key;
use model::revision::Millis;
use serde_json::Value;
use store::history::History;
use store::history::query::{ChangeQuery, Scope};
use store::log_replay::HistoryError;

/// Fails if one of `objects` does not exist because it was deleted after the time `edited`, or if
/// the history cannot tell.
pub(super) async fn refuse_later(
    member: &Member,
    kinds: &KindRegistry,
    objects: &[Value],
    edited: Millis,
) -> Result<(), Cause> {
    let view = member.view();
    let keys = objects.iter().filter_map(|object| key_of(kinds, object));
    let absent: Vec<Key> = keys.filter(|key| view.get_key(key).is_none()).collect();
    if absent.is_empty() {
        return Ok(());
    }

    let search = member.read_history(move |history| first_deleted(history, absent, edited));
    let Some(deleted) = search.await?? else { return Ok(()) };
    let name = debugger::describe::short_name(kinds, &deleted);
    Err(format!(
        "{name} may have been deleted after this edit was made; to apply it, change the file again \
         while the member runs"
    )
    .into())
}

fn first_deleted(
    history: &History,
    absent: Vec<Key>,
    edited: Millis,
) -> Result<Option<Key>, HistoryError> {
    let after = match history.revision_at_time(edited) {
        Err(HistoryError::NotRetained { oldest }) => oldest,
        revision => revision?,
    };
    for key in absent {
        // The object does not exist, so its newest change is its deletion.
        let query = ChangeQuery { after, ..ChangeQuery::newest(Scope::object(&key), 1) };
        if !history.changes(&query)?.is_empty() {
            return Ok(Some(key));
        }
    }
    Ok(None)
}
