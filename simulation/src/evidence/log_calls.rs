//! Records the calls and watches of the `log` workload, and the states that members published.
use crate::world::clock::{Nanos, Timed};
use crate::world::trace::Node;
use model::command::{Command, Outcome};
use model::object::Object;
use model::object::key::Key;
use model::revision::Revision;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;
use store::view::StateHash;
use store::watch::{Batch, WatchFilter};

/// Everything recorded in one run.
#[derive(Clone, Debug, Default)]
pub struct LogHistory {
    pub calls: Vec<LogCall>,
    pub watches: Vec<LogWatch>,
    pub observed_states: Vec<ObservedState>,
    /// The latest state for each member and life, so that only changes are recorded.
    newest: BTreeMap<(Node, u32), (u64, Revision, StateHash)>,
}

/// One call of one client, including all its retries.
#[derive(Clone, Debug)]
pub struct LogCall {
    pub client: Node,
    pub begin: Nanos,
    /// `None` if the result is unknown.
    pub end: Option<Nanos>,
    pub operation: LogOperation,
    pub result: LogResult,
}

#[derive(Clone, Debug)]
pub enum LogOperation {
    Write(Command),
    Read(Key),
}

#[derive(Clone, Debug)]
pub enum LogResult {
    /// The client does not know whether the call took effect.
    Unknown,
    /// Every attempt was rejected before it could reach the log.
    NotDone,
    Outcome(Outcome),
    Read(ReadResult),
}

/// The result of a linearizable read.
#[derive(Clone, Debug)]
pub struct ReadResult {
    /// The log index of the view that was read.
    pub index: u64,
    pub revision: Revision,
    pub hash: StateHash,
    pub object: Option<Arc<Object>>,
}

/// The batches that one watcher received, over all its connections.
#[derive(Clone, Debug)]
pub struct LogWatch {
    pub client: Node,
    pub interest: WatchFilter,
    pub from: Revision,
    pub batches: Vec<Timed<Batch>>,
    pub connections: u32,
}

/// The state that a member published at some moment.
#[derive(Clone, Debug)]
pub struct ObservedState {
    pub time: Nanos,
    pub member: Node,
    pub life: u32,
    pub index: u64,
    pub revision: Revision,
    pub hash: StateHash,
}

impl LogHistory {
    /// Records a member's state if it has changed.
    pub fn observe(&mut self, observed: ObservedState) {
        let state = (observed.index, observed.revision, observed.hash);
        if self.newest.insert((observed.member, observed.life), state) != Some(state) {
            self.observed_states.push(observed);
        }
    }
}

/// A history that several tasks write to.
#[derive(Clone, Default)]
pub struct Recorder(Arc<Mutex<LogHistory>>);

impl Recorder {
    /// Reads or extends the history.
    pub fn with<T>(&self, body: impl FnOnce(&mut LogHistory) -> T) -> T {
        body(&mut self.0.lock())
    }
}
