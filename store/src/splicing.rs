//! Decides which writes the log stores as splices. This runs before the log, so it may change.
//!
//! A splice stores an update as its difference from the old object. It is made only for a write
//! whose condition names the revision of that object. So the fold either finds the same old text,
//! or refuses the write as it would have refused the original.
use crate::limits::SPLICE_CHAIN_LENGTH;
use crate::view::View;
use model::command::{Change, Command, Condition, Write};
use model::injected_bugs::{Bug, injected};
use model::splice::{Piece, Splice};

/// Returns the commands as the log of `view` stores them. They have the same effect as the
/// originals on every later view.
pub fn as_stored<'a>(commands: impl IntoIterator<Item = &'a Command>, view: &View) -> Vec<Command> {
    let mut commands: Vec<Command> = commands.into_iter().cloned().collect();
    for write in commands.iter_mut().flat_map(|command| &mut command.writes) {
        if matches!(write.condition, Condition::Revision(_))
            && let Some(splice) = splice(write, view)
        {
            write.change = Change::Splice(splice.into());
        }
    }
    commands
}

/// Returns the splice of an update, if the view has the old object and half of the text is saved.
fn splice(write: &Write, view: &View) -> Option<Splice> {
    let new = write.change.body()?;
    let old = view.get_key(&write.key)?;
    if write.condition != Condition::Revision(old.revision) {
        return None;
    }
    let is_too_large = new.text.len() as u64 > model::splice::TEXT_BYTES_MAX;
    // Some updates stay whole, so that a reader of one old version follows only a few splices.
    let ends_chain = old.hash.is_multiple_of(SPLICE_CHAIN_LENGTH);
    // A splice's checksum would hide the injected bug.
    if is_too_large || ends_chain || injected(Bug::RevisionConditionIgnored) {
        return None;
    }

    let splice = Splice::between(&old.body(), new);
    let bytes = splice.inserted.len() + splice.pieces.len() * size_of::<Piece>();
    (bytes <= new.text.len() / 2).then_some(splice)
}
