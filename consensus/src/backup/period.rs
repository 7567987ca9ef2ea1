//! Copies one period of a log into a new log: a base snapshot, and the entries after it. The copy
//! has the revisions of the original, and nothing from before or after the period.
use super::recovery::{RecoveryError, Source, cover, read};
use crate::snapshot::StateSnapshot;
use model::command::{Command, Entry};
use model::record;
use model::revision::Revision;
use std::sync::Arc;
use store::disk::Disk;
use store::history::History;
use store::log::frame::{Frame, Kind};
use store::log::{Log, Options};
use store::log_replay::LogReplay;
use store::view::View;

/// A period of the log of a member without peers, whose entries are all committed. Its calls block.
pub struct LogPeriod {
    log: Log,
    first: StateSnapshot,
    last: StateSnapshot,
    newest: View,
}

impl LogPeriod {
    /// Reads the changes after `since` up to `until`, in whole entries. The period begins later if
    /// the log does, and its end is that of the log if there is no `until`.
    ///
    /// # Errors
    /// If the log is empty or damaged, or does not have the revision `until`.
    pub fn read(
        disk: &Arc<dyn Disk>,
        since: Revision,
        until: Option<Revision>,
    ) -> Result<Self, RecoveryError> {
        let source = Source::open(disk, Options::default(), None)?;
        let next = source.log.reader().next();
        let (_, newest) = source.newest(next)?;
        let revision_of = |state: &StateSnapshot| state.state.view().revision();
        let state_at = |revision| {
            let fits = |view: &View| view.revision() <= revision;
            let start = source.nearest(next, &fits)?.map_or_else(|| source.beginning(), Ok)?;
            source.fold(start, next, Some(&fits))
        };

        let last = match until {
            _ if revision_of(&newest) == Revision(0) => return Err(RecoveryError::Empty),
            None => newest.clone(),
            Some(until) if until > revision_of(&newest) => {
                return Err(RecoveryError::TooLate(revision_of(&newest)));
            }
            Some(until) => match state_at(until)? {
                state if revision_of(&state) > until => {
                    return Err(RecoveryError::TooEarly(revision_of(&state)));
                }
                state if revision_of(&state) == until => state,
                // The next entry has made that revision and later ones.
                state => source.fold(state.clone(), state.end().next + 1, None)?,
            },
        };
        let first = state_at(since.min(revision_of(&last)))?;
        Ok(Self { log: source.log, first, last, newest: newest.state.view() })
    }

    /// The objects at the beginning of the period.
    #[must_use]
    pub fn first(&self) -> View {
        self.first.state.view()
    }

    /// The objects at the end of the period.
    #[must_use]
    pub fn last(&self) -> View {
        self.last.state.view()
    }

    /// The objects at the end of the whole log.
    #[must_use]
    pub fn newest(&self) -> &View {
        &self.newest
    }

    /// Returns a replay of the period's entries.
    #[must_use]
    pub fn replay(&self) -> LogReplay {
        LogReplay::new(self.log.reader().clone(), self.first.state.clone(), self.last().index())
    }

    /// Returns the size of the period's entries.
    ///
    /// # Errors
    /// If the disk fails.
    pub fn entry_bytes(&self) -> Result<u64, RecoveryError> {
        let mut next = self.first.end().next;
        let mut bytes = 0;
        while next < self.last.end().next {
            for (frame, _) in read(&self.log, next, self.last.end().next)? {
                bytes += frame.payload.len() as u64;
                next = frame.index + 1;
            }
        }
        Ok(bytes)
    }

    /// Writes the period into the empty log `to`, and `closing` after it. `edit` may change the
    /// author and the note of each command.
    ///
    /// # Errors
    /// If a disk fails.
    pub fn write(
        &self,
        to: &Log,
        edit: &dyn Fn(&mut Command),
        closing: Command,
    ) -> Result<(), RecoveryError> {
        cover(to, &History::open(to.reader().clone())?, &self.first)?;
        let end = self.last.end().next;
        while to.reader().next() < end {
            let entries = read(&self.log, to.reader().next(), end)?;
            let frames = entries.into_iter().map(|(frame, _)| edited(frame, edit));
            to.append(&frames.collect::<Result<Vec<_>, _>>()?)?;
            to.flush()?;
        }

        let term = to.reader().last().or(to.purged()).map_or(0, |last| last.term);
        let time = self.last().time();
        let payload = record::encode(&Entry::new(time, term, vec![closing]));
        let kind = Kind::Normal;
        to.append(&[Frame { index: end, term, leader: 0, time, kind, flags: 0, payload }])?;
        to.save_committed(to.reader().last())?;
        Ok(to.flush()?)
    }
}

fn edited(frame: Frame, edit: &dyn Fn(&mut Command)) -> Result<Frame, RecoveryError> {
    if frame.kind != Kind::Normal {
        return Ok(frame);
    }
    let entry = record::decode(&frame.payload);
    let mut entry = entry.map_err(|error| RecoveryError::Damaged(error.to_string()))?;
    for command in &mut entry.commands {
        edit(command);
    }
    Ok(Frame { payload: record::encode(&entry), ..frame })
}
