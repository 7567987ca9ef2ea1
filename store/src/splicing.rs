//! Decides which writes the log stores as splices. This runs before the log, so it may change.
use crate::limits::SPLICE_CHAIN_LENGTH;
use crate::view::View;
use model::cluster::Format;
use model::command::{Change, Command, Condition, Write};
use model::injected_bugs::{Bug, injected};
use model::record::RecordError;
use model::splice::{Piece, Splice};

/// Returns the commands as the log of `view` stores them. They have the same effect as the
/// originals on every later view.
///
/// # Errors
/// If a command has a check, which the cluster's format lacks.
pub fn as_stored<'a>(
    commands: impl IntoIterator<Item = &'a Command>,
    view: &View,
) -> Result<Vec<Command>, RecordError> {
    let mut commands: Vec<Command> = commands.into_iter().cloned().collect();
    let mut format = None;
    let mut has_version_2 = || *format.get_or_insert_with(|| view.cluster().format) >= Format::V2;
    for write in commands.iter_mut().flat_map(|command| &mut command.writes) {
        if write.change == Change::Check && !has_version_2() {
            return Err(RecordError::NeedsFormat(Format::V2));
        }
        if matches!(write.condition, Condition::Revision(_))
            && has_version_2()
            && let Some(splice) = splice(write, view)
        {
            write.change = Change::Splice(splice.into());
        }
    }
    Ok(commands)
}

/// Returns the splice of an update, if the view has the old object and half of the text is saved.
fn splice(write: &Write, view: &View) -> Option<Splice> {
    let (new, old) = (write.change.body()?, view.get_key(&write.key)?);
    // A splice's checksum would hide the injected bug.
    if write.condition != Condition::Revision(old.revision)
        || old.hash.is_multiple_of(SPLICE_CHAIN_LENGTH)
        || injected(Bug::RevisionConditionIgnored)
    {
        return None;
    }
    let splice = Splice::between(&old.body(), new);
    let bytes = splice.inserted.len() + splice.pieces.len() * size_of::<Piece>();
    (bytes <= new.text.len() / 2).then_some(splice)
}
