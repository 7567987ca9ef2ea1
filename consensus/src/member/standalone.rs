//! A member without peers or Raft. It keeps its log in memory for tests, or only reads a log.
use crate::history::entries::{LogLine, lines};
use crate::read_index::Unavailable;
use crate::state::MemberState;
use crate::submit::SubmitError;
use model::command::{Command, Entry, Outcome};
use model::record;
use parking_lot::Mutex;
use std::sync::Arc;
use store::apply::apply_entry;
use store::disk::memory::MemoryDisk;
use store::history::History;
use store::history::index::{Indexer, MemoryIndex};
use store::log::frame::{Frame, Kind};
use store::log::{Log, Options};
use store::log_replay::{HistoryError, LogReplay};
use store::splicing::as_stored;
use store::state::State;

pub(crate) struct StandaloneMember {
    state: Mutex<State>,
    log: Log,
    /// Indexes each entry at once, so that tests read the past as a member does.
    indexer: Mutex<Option<Indexer>>,
}

impl Default for StandaloneMember {
    fn default() -> Self {
        let log = Log::open(Arc::new(MemoryDisk::default()), Options::default())
            .expect("an empty log in memory opens");
        Self { state: Mutex::default(), log, indexer: Mutex::default() }
    }
}

impl StandaloneMember {
    /// Applies the committed entries of `log`, from its newest base snapshot.
    pub(crate) fn stopped(log: Log) -> Result<(Self, MemberState), HistoryError> {
        let history = History::open(log.reader().clone())?;
        let committed = log.committed().max(log.purged()).map_or(0, |position| position.index);
        let base = history.base_before(committed)?.map_or_else(|| history.beginning(), Ok)?;
        history.note(&base.state, &[]);
        let mut replay = LogReplay::new(log.reader().clone(), base.state, committed);
        while let Some(entry) = replay.step()? {
            history.note(replay.state(), &entry.events);
        }

        let state = replay.state().clone();
        let shared = MemberState::stopped(history, state.view());
        Ok((Self { state: Mutex::new(state), log, indexer: Mutex::default() }, shared))
    }

    /// Opens the history of the log, with an index in memory.
    pub(crate) fn history(&self) -> Option<History> {
        let mut history = History::open(self.log.reader().clone()).ok()?;
        let indexer = history.attach_index(Arc::new(MemoryIndex::default()));
        *self.indexer.lock() = Some(indexer);
        Some(history)
    }

    /// Appends the command as an entry of its own, applies it, and publishes the result.
    ///
    /// It takes the same steps as a member with Raft, so that tests see real records, history and
    /// watches. The state is locked throughout, which orders concurrent commands in place of Raft.
    pub(crate) fn submit(
        &self,
        shared: &MemberState,
        command: Command,
    ) -> Result<Outcome, SubmitError> {
        // This member only reads the log of a stopped cluster.
        if shared.is_stopped {
            let error = "no cluster runs in this directory; start it, or try the change in a fork";
            return Err(SubmitError::Unavailable(error.into()));
        }
        let unknown = |error: &dyn std::fmt::Display| SubmitError::Unknown(error.to_string());
        let mut state = self.state.lock();

        // Write the entry. The log's time must not go back, even if the clock does. There are no
        // elections, so the term is always 1.
        let time = rt::wall().max(state.view().time());
        let commands = as_stored([&command], &state.view());
        let payload = record::encode(&Entry::new(time, 1, commands));
        let frame = |index, kind, payload| Frame {
            index,
            term: 1,
            leader: 0,
            time,
            kind,
            flags: 0,
            payload,
        };
        // Index 0 is always Raft's own entry, and the fold refuses commands there.
        if self.log.reader().next() == 0 {
            self.log
                .append(&[frame(0, Kind::Blank, bytes::Bytes::new())])
                .map_err(|error| unknown(&error))?;
        }
        let index = self.log.reader().next();
        self.log
            .append(&[frame(index, Kind::Normal, payload.clone())])
            .and_then(|()| self.log.flush())
            .map_err(|error| unknown(&error))?;

        // Apply the encoded entry. No background task runs, so the index is updated here too.
        let (commands, mut applied) =
            apply_entry(&mut state, index, Some(&payload)).map_err(|error| unknown(&error))?;
        if let Some(history) = shared.history() {
            history.note(&state, &applied.events);
            history.queue_for_index(&state, Some((&commands, &applied)));
        }
        if let Some(indexer) = &mut *self.indexer.lock() {
            indexer.step().map_err(|error| unknown(&error))?;
        }

        // Publish the view first, so that each task that is woken afterwards finds the change.
        let view = state.view();
        let revision = view.revision();
        shared.published.publish(view);
        shared.hub.publish(&applied.events, revision);
        shared.applied.raise(index);
        shared.revision.raise(revision.0);
        applied.outcomes.pop().ok_or_else(|| unknown(&"no outcome"))
    }

    pub(crate) fn log(&self, from: u64, to: u64) -> Result<Vec<LogLine>, Unavailable> {
        lines(self.log.reader(), from, to).map_err(|error| Unavailable(error.to_string()))
    }
}
