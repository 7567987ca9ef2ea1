//! Applies the entries of a log one by one, starting from a given state. All reads of the past use
//! it.
use crate::apply::{Applied, apply_entry};
use crate::disk::DiskError;
use crate::limits::READ_BYTES;
use crate::log::error::LogError;
use crate::log::frame::{ChainHash, Frame};
use crate::log::reader::Reader;
use crate::snapshot::SnapshotError;
use crate::state::State;
use model::command::{Command, Outcome};
use model::record::RecordError;
use model::revision::Revision;
use model::watch_event::WatchEvent;
use std::collections::VecDeque;
use std::sync::Arc;

/// The reason why the past cannot be read.
#[derive(Debug, thiserror::Error)]
pub enum HistoryError {
    /// The requested state is too old.
    #[error(
        "the requested state is no longer retained: the first revision that is kept is {oldest}"
    )]
    NotRetained {
        /// The first retained revision.
        oldest: Revision,
    },
    /// Data is lost: the log lacks its beginning, and no base snapshot replaces it.
    #[error(
        "the log does not have its beginning, and no base snapshot replaces the missing entries"
    )]
    NoBaseSnapshot,
    /// A base snapshot cannot be read.
    #[error("base snapshot {name}: {error}")]
    Base {
        /// The name of its file.
        name: String,
        /// The failed read or check.
        error: SnapshotError,
    },
    /// The log's entries cannot be read.
    #[error(transparent)]
    Log(#[from] LogError),
    /// An entry has a valid checksum, but this binary cannot decode it.
    #[error("log entry {index}: {error}")]
    Record {
        /// The entry's log index.
        index: u64,
        /// Whether it is damaged, or of a later version.
        error: RecordError,
    },
    /// A base snapshot cannot be written.
    #[error(transparent)]
    Snapshot(SnapshotError),
    /// The entry's hash does not follow from the earlier entries, so the log was changed after it
    /// was written.
    #[error(
        "log entry {index} does not continue the hash chain: the log was changed; compare with \
         another member's"
    )]
    Chain {
        /// The log index of the first entry whose hash is wrong.
        index: u64,
    },
    /// An answer needs changes from a damaged part of the log.
    #[error(
        "changes between the revisions {after} and {through} are damaged in this member's log; \
         ask another member"
    )]
    Unreadable {
        /// The last revision before the damage.
        after: Revision,
        /// The last revision in it.
        through: Revision,
    },
}

impl HistoryError {
    /// Whether existing bytes are corrupt. Missing data does not count, because retention may have
    /// deleted it.
    #[must_use]
    pub fn damaged(&self) -> bool {
        match self {
            Self::Log(error) => error.damaged(),
            Self::Base { error, .. } | Self::Snapshot(error) => {
                matches!(error, SnapshotError::Damaged(_) | SnapshotError::Hash { .. })
            }
            Self::Record { error, .. } => !matches!(error, RecordError::Version(_)),
            Self::Chain { .. } | Self::Unreadable { .. } => true,
            Self::NoBaseSnapshot | Self::NotRetained { .. } => false,
        }
    }
}

impl From<DiskError> for HistoryError {
    fn from(error: DiskError) -> Self {
        Self::Log(LogError::Disk(error))
    }
}

/// A state, and a cursor at the next entry to apply to it.
pub struct LogReplay {
    reader: Reader,
    state: State,
    next: u64,
    /// The index of the last entry to apply. Later entries may be uncommitted.
    through: u64,
    /// The next entries, which are read from the log in batches.
    ahead: VecDeque<(Frame, ChainHash)>,
    /// Events of the last applied entry that were not yet returned.
    pending: Vec<Arc<WatchEvent>>,
}

/// One entry that was folded.
pub struct ReplayedEntry {
    /// The entry as the log stores it.
    pub frame: Frame,
    /// The log's hash up to and including it, as it was written.
    pub chain: ChainHash,
    /// The commands as they are stored, with splices. Raft's blank and membership entries have
    /// none.
    pub commands: Vec<Command>,
    /// One outcome for each command.
    pub outcomes: Vec<Outcome>,
    /// One event for each revision that the entry made, in order.
    pub events: Vec<Arc<WatchEvent>>,
}

impl LogReplay {
    /// Starts a replay after `state` that ends with the entry at `through`.
    #[must_use]
    pub fn new(reader: Reader, state: State, through: u64) -> Self {
        // Only a state before or after Raft's own first entry has index 0, and folding that entry
        // again changes nothing.
        let next = if state.view.index == 0 { 0 } else { state.view.index + 1 };
        Self { reader, state, next, through, ahead: VecDeque::new(), pending: Vec::new() }
    }

    /// The state after the last step.
    #[must_use]
    pub fn state(&self) -> &State {
        &self.state
    }

    pub(crate) fn reader(&self) -> &Reader {
        &self.reader
    }

    /// The index of the entry that the next step folds.
    pub(crate) fn next_index(&self) -> u64 {
        self.next
    }

    /// Goes on after `state`, which must not be earlier than the next entry.
    pub(crate) fn skip_to(&mut self, state: State) {
        self.next = state.view.index + 1;
        self.state = state;
        self.ahead.clear();
    }

    /// Extends the replay to the entry at `through`, which must be committed.
    pub fn extend(&mut self, through: u64) {
        self.through = self.through.max(through);
    }

    /// The entry that the next step folds.
    ///
    /// # Errors
    /// If the log cannot be read.
    pub fn peek(&mut self) -> Result<Option<&Frame>, HistoryError> {
        if self.ahead.is_empty() && self.next <= self.through {
            self.ahead =
                self.reader.entries(self.next, self.through.saturating_add(1), READ_BYTES)?.into();
        }
        Ok(self.ahead.front().map(|(frame, _)| frame))
    }

    /// Applies the next entry. Returns `None` at the end.
    ///
    /// # Errors
    /// If the log cannot be read, or the entry cannot be decoded.
    pub fn step(&mut self) -> Result<Option<ReplayedEntry>, HistoryError> {
        self.peek()?;
        let Some((frame, chain)) = self.ahead.pop_front() else { return Ok(None) };
        let (commands, Applied { outcomes, events }) =
            apply_entry(&mut self.state, frame.index, frame.record())
                .map_err(|error| HistoryError::Record { index: frame.index, error })?;
        self.next = frame.index + 1;
        Ok(Some(ReplayedEntry { frame, chain, commands, outcomes, events }))
    }

    /// Advances so that `events` next returns the first event after `revision`.
    ///
    /// # Errors
    /// The same as `step`.
    pub fn seek(&mut self, revision: Revision) -> Result<(), HistoryError> {
        while self.pending.is_empty()
            && let Some(step) = self.step()?
        {
            self.pending = step.events;
            self.pending.retain(|event| event.revision > revision);
        }
        Ok(())
    }

    /// Returns the events of the next entries, at least `least` unless the replay ends, and the
    /// revision that they reach.
    ///
    /// # Errors
    /// The same as `step`.
    pub fn events(
        &mut self,
        least: usize,
    ) -> Result<(Vec<Arc<WatchEvent>>, Revision), HistoryError> {
        let mut events = std::mem::take(&mut self.pending);
        while events.len() < least
            && let Some(step) = self.step()?
        {
            events.extend(step.events);
        }
        Ok((events, self.state.view.revision))
    }
}
