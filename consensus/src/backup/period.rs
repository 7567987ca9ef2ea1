//! Copies one period of a log into a new log: a base snapshot, and the entries after it. The copy
//! has the revisions of the original, and nothing from before or after the period.
use super::recovery::{RecoveryError, Source, cover, read};
use crate::snapshot::StateSnapshot;
use model::command::{Change, Command, Entry, Outcome};
use model::object::{Body, Object};
use model::record;
use model::revision::Revision;
use std::collections::BTreeMap;
use std::sync::Arc;
use store::disk::Disk;
use store::history::History;
use store::log::frame::{Frame, Kind};
use store::log::{Log, Options};
use store::log_replay::{LogReplay, ReplayedEntry};
use store::state::State;
use store::view::View;

/// The entries of a copy that are written together.
const FLUSH_EVERY: u64 = 256;

/// Which entries of a log count.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PeriodEnd {
    /// Those that are marked as committed, because a leader may have replaced the later ones.
    Committed,
    /// All, for a member without peers, whose mark may lag while it runs.
    Written,
}

/// How a copy differs from its original.
pub struct PeriodEdits<'e> {
    /// May change the author and the note of a command.
    pub command: &'e mut dyn FnMut(&mut Command),
    /// Returns the copy of a version. For an update, it must differ from the earlier copy.
    pub object: &'e mut dyn FnMut(&Object, Option<CopiedUpdate<'_>>) -> Body,
}

/// The update that has made a version of an object.
#[derive(Clone, Copy)]
pub struct CopiedUpdate<'u> {
    /// The command that has made it.
    pub command: &'u Command,
    /// The version before it in the original log.
    pub original: &'u Object,
    /// That version as the copy has it.
    pub copy: &'u Body,
}

/// A period of a log. Its calls block.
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
        end: PeriodEnd,
    ) -> Result<Self, RecoveryError> {
        let source = Source::open(disk, Options::default(), None)?;
        let committed = source.log.committed().max(source.log.purged());
        let next = match end {
            PeriodEnd::Committed => committed.map_or(0, |last| last.index + 1),
            PeriodEnd::Written => source.log.reader().next(),
        };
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

    /// Writes the period with `edits` into the empty log `to`, and `closing` after it.
    ///
    /// # Errors
    /// If a disk fails.
    pub fn write(
        &self,
        to: &Log,
        edits: &mut PeriodEdits<'_>,
        closing: Command,
    ) -> Result<(), RecoveryError> {
        let mut first = self.first.clone();
        for object in self.first().all() {
            let Object { key, uid, created, revision, .. } = &**object;
            let copy = (edits.object)(object, None).join(key.clone(), *uid, *created, *revision);
            first.state.replace(Arc::new(copy));
        }
        cover(to, &History::open(to.reader().clone())?, &first)?;

        let mut copy = first.state;
        let mut replay = self.replay();
        while let Some(entry) = replay.step()? {
            let index = entry.frame.index;
            // A replay repeats Raft's first entry, even if the snapshot covers it.
            if index >= self.first.end().next {
                to.append(&[copy_entry(&entry, &mut copy, edits)?])?;
            }
            if index.is_multiple_of(FLUSH_EVERY) {
                to.flush()?;
            }
        }
        to.flush()?;

        let end = self.last.end().next;
        let term = to.reader().last().or(to.purged()).map_or(0, |last| last.term);
        let time = self.last().time();
        let payload = record::encode(&Entry::new(time, term, vec![closing]));
        let kind = Kind::Normal;
        to.append(&[Frame { index: end, term, leader: 0, time, kind, flags: 0, payload }])?;
        to.save_committed(to.reader().last())?;
        Ok(to.flush()?)
    }
}

/// Returns the copy of an entry, and applies it to the state `copy`.
fn copy_entry(
    original: &ReplayedEntry,
    copy: &mut State,
    edits: &mut PeriodEdits<'_>,
) -> Result<Frame, RecoveryError> {
    let frame = original.frame.clone();
    let Some(payload) = frame.record() else { return Ok(frame) };
    let mut entry =
        record::decode(payload).map_err(|error| RecoveryError::Damaged(error.to_string()))?;

    let before = copy.view();
    let mut written = BTreeMap::new();
    let mut events = original.events.iter().peekable();
    for (number, command) in entry.commands.iter_mut().enumerate() {
        let last = match original.outcomes[number] {
            Outcome::Done { last, .. } => last,
            Outcome::Refused { .. } => Revision(0),
        };
        for write in &mut command.writes {
            let event = events.next_if(|it| it.revision <= last && it.object.key == write.key);
            // A write that was refused, repeated or without effect has values too. It keeps only
            // its place, from which the uids of later objects follow.
            let Some(event) = event else {
                write.change = Change::Check;
                continue;
            };
            if write.change == Change::Delete {
                continue;
            }

            let earlier = written.remove(&event.object.key);
            let earlier = earlier.or_else(|| Some(before.get_key(&write.key)?.body()));
            let update = event.before.as_deref().zip(earlier.as_ref()).map(|(object, copy)| {
                CopiedUpdate { command: &original.commands[number], original: object, copy }
            });
            let identity = write.change.body().and_then(|body| body.identity);
            let body = Body { identity, ..(edits.object)(&event.object, update) };
            written.insert(&event.object.key, body.clone());
            write.change = Change::Put(body);
        }
        (edits.command)(command);
    }
    entry.commands = store::splicing::as_stored(&entry.commands, &before);
    drop(before);

    let payload = record::encode(&entry);
    let applied = store::apply::apply_entry(copy, frame.index, Some(&payload));
    let (_, applied) = applied.map_err(|error| RecoveryError::Other(error.to_string()))?;
    assert_eq!(applied.events.len(), original.events.len(), "a copy keeps each revision");
    Ok(Frame { payload, ..frame })
}
