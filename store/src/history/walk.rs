//! Walks through the changes of a history from the newest to the oldest, with bounded work. It
//! follows a list of the index where it can. Elsewhere it folds one *window* at a time: the
//! revisions from a kept state to the newest one that is not examined yet.
use crate::history::History;
use crate::history::index::IndexError;
use crate::history::index::postings::{Posting, Postings};
use crate::history::index::reader::IndexReader;
use crate::history::query::{CommandHeader, DamagedWindow, Page, RecordedChange};
use crate::limits::{SEARCH_WORK_BYTES, STEP_WORK_BYTES};
use crate::log::error::LogError;
use crate::log_replay::HistoryError;
use model::command::Outcome;
use model::revision::Revision;
use std::sync::Arc;

/// The revisions that a walk has yet to examine, and its work so far.
struct Cursor {
    after: Revision,
    through: Revision,
    work_bytes: u64,
}

impl Cursor {
    fn goes_on(&self) -> bool {
        self.after < self.through && self.work_bytes < SEARCH_WORK_BYTES
    }
}

/// Builds the result of a walk.
pub(super) trait Collector {
    type Item;

    /// Returns a list of the index that has at least the wanted changes of these revisions.
    fn postings(&mut self, after: Revision, through: Revision) -> Postings;

    /// May prepare the visits of the next changes of that list.
    fn read_ahead(&mut self, _: &mut IndexReader<'_>, _: &Postings) -> Result<(), IndexError> {
        Ok(())
    }

    /// Receives a change of that list, which is a window of its own.
    fn visit_posting(
        &mut self,
        reader: &mut IndexReader<'_>,
        posting: Posting,
    ) -> Result<(), IndexError>;

    /// Receives the changes of a window, oldest first.
    fn visit(&mut self, change: RecordedChange);

    /// Ends a window. If the collector is full, returns the newest revision that it has dropped.
    fn end_window(&mut self) -> Option<Revision>;

    /// Whether the page is complete, so that the walk can end.
    fn is_full(&self) -> bool;

    fn into_items(self) -> Vec<Self::Item>;
}

impl History {
    /// Gives `collector` the retained changes after `after` up to `through`.
    pub(super) fn walk<C: Collector>(
        &self,
        after: Revision,
        through: Revision,
        mut collector: C,
    ) -> Result<Page<C::Item>, HistoryError> {
        let after = after.max(self.oldest());
        let through = through.min(self.cache().revision);
        let mut cursor = Cursor { after, through, work_bytes: 0 };
        let mut damage = None;
        while cursor.goes_on() && !collector.is_full() {
            if self.read_index(|reader| walk_index(reader, &mut cursor, &mut collector)).is_some() {
                continue;
            }
            let through = cursor.through;
            match self.fold_window(&mut cursor, &mut collector) {
                Ok(()) => {}
                // Retention has deleted the rest meanwhile.
                Err(
                    HistoryError::NotRetained { .. }
                    | HistoryError::Log(LogError::NotRetained { .. }),
                ) => cursor.through = after,
                Err(error) if error.damaged() => {
                    damage.get_or_insert(DamagedWindow { after: cursor.through, through });
                }
                Err(error) => return Err(error),
            }
            cursor.through = collector.end_window().unwrap_or(cursor.through);
        }

        let unexamined = Some(cursor.through).filter(|through| *through > after);
        Ok(Page { items: collector.into_items(), unexamined, damage })
    }

    /// Folds the newest window of `cursor`. The cursor moves even if the window is damaged.
    fn fold_window(
        &self,
        cursor: &mut Cursor,
        collector: &mut impl Collector,
    ) -> Result<(), HistoryError> {
        let through = std::mem::replace(&mut cursor.through, cursor.after);
        let mut replay = self.replay_before(through)?;
        cursor.through = cursor.after.max(replay.state().view.revision);

        while replay.state().view.revision < through {
            let Some(entry) = replay.step()? else { break };
            let bytes = entry.events.iter().map(|event| event.object.bytes.len() as u64);
            cursor.work_bytes += bytes.map(|bytes| bytes + STEP_WORK_BYTES).sum::<u64>();

            // An event belongs to the command whose outcome has its revision.
            let mut events = entry.events.into_iter().peekable();
            for (command, outcome) in entry.commands.into_iter().zip(entry.outcomes) {
                let Outcome::Done { first, last, .. } = outcome else { continue };
                let command = Arc::new(CommandHeader::new(command, first, last));
                while let Some(event) =
                    events.next_if(|event| (first..=last).contains(&event.revision))
                {
                    if cursor.after < event.revision && event.revision <= through {
                        collector.visit(RecordedChange { event, command: command.clone() });
                    }
                }
            }
        }
        Ok(())
    }
}

/// Follows the collector's list as far as the index covers the cursor's revisions.
fn walk_index(
    reader: &mut IndexReader<'_>,
    cursor: &mut Cursor,
    collector: &mut impl Collector,
) -> Result<(), IndexError> {
    if !reader.coverage.has(cursor.through) {
        return Err(IndexError::NotCovered);
    }
    let after = cursor.after.max(reader.coverage.after());
    let mut postings = collector.postings(after, cursor.through);
    while cursor.goes_on() && !collector.is_full() {
        let Some(posting) = postings.next(reader)? else {
            cursor.through = after;
            break;
        };
        collector.read_ahead(reader, &postings)?;
        collector.visit_posting(reader, posting)?;
        cursor.through = collector.end_window().unwrap_or(Revision(posting.revision.0 - 1));
        cursor.work_bytes += std::mem::take(&mut reader.work_bytes);
    }
    Ok(())
}
