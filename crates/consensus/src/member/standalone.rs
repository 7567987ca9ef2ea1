//! A member without peers or Raft, for tests. It keeps its log in memory.
use crate::history::entries::{LogLine, lines};
use crate::read_index::Unavailable;
use crate::state::MemberState;
use crate::submit::SubmitError;
use api::command::{Command, Entry, Outcome};
use api::record;
use api::revision::Millis;
use std::sync::{Arc, Mutex, PoisonError};
use store::apply::apply;
use store::disk::memory::MemoryDisk;
use store::history::History;
use store::log::frame::{Frame, Kind};
use store::log::{Log, Options};
use store::state::State;

pub(crate) struct StandaloneMember {
    state: Mutex<State>,
    log: Option<Log>,
}

impl Default for StandaloneMember {
    fn default() -> Self {
        // The in-memory disk never fails, and a standalone member also works without history.
        Self { state: Mutex::default(), log: Log::open(Arc::new(MemoryDisk::default()), Options::default()).ok() }
    }
}

impl StandaloneMember {
    pub(crate) fn history(&self) -> Option<History> {
        History::open(self.log.as_ref()?.reader().clone()).ok()
    }

    pub(crate) fn submit(&self, shared: &MemberState, command: Command) -> Result<Outcome, SubmitError> {
        let unknown = |error: &dyn std::fmt::Display| SubmitError::Unknown(error.to_string());
        let mut state = self.state.lock().unwrap_or_else(PoisonError::into_inner);
        let time = Millis(rt::wall()).max(state.view().time());
        let entry = Entry { time, epoch: 1, commands: vec![command] };
        let index = self.log.as_ref().map_or(state.view().index() + 1, |log| log.reader().next());
        if let Some(log) = &self.log {
            let payload = record::encode(&entry).map_err(|error| SubmitError::TooLarge(error.to_string()))?;
            let frame = |index, kind, payload| Frame { index, term: 1, leader: 0, time, kind, flags: 0, payload };
            if index == 0 {
                log.append(&[frame(0, Kind::Blank, bytes::Bytes::new())]).map_err(|error| unknown(&error))?;
            }
            let place = index.max(1);
            log.append(&[frame(place, Kind::Normal, payload)])
                .and_then(|()| log.flush())
                .map_err(|error| unknown(&error))?;
        }
        let mut applied = apply(&mut state, index.max(1), &entry);
        if let Some(history) = shared.history() {
            history.note(&state, &applied.events);
        }
        let view = state.view();
        let (index, revision) = (view.index(), view.revision());
        shared.published.publish(view);
        shared.hub.publish(&applied.events, revision);
        shared.applied.raise(index);
        shared.revision.raise(revision.0);
        applied.outcomes.pop().ok_or_else(|| unknown(&"no outcome"))
    }

    pub(crate) fn log(&self, from: u64, to: u64) -> Result<Vec<LogLine>, Unavailable> {
        self.log.as_ref().map_or_else(
            || Ok(Vec::new()),
            |log| lines(log.reader(), from, to).map_err(|error| Unavailable(error.to_string())),
        )
    }
}
