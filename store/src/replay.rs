//! Replays a log from a directory: rebuilds the state, verifies the hash chain, and describes each
//! entry with its changes.
use crate::base_snapshot::BaseSnapshot;
use crate::disk::Disk;
use crate::history::History;
use crate::limits::DIFFERENCES_MAX;
use crate::log::frame::{ChainHash, Kind};
use crate::log::{Log, Options};
use crate::log_replay::{HistoryError, LogReplay};
use crate::state::State;
use bytes::Bytes;
use model::command::{Command, CommandId, Outcome, Refusal};
use model::object::key::Key;
use model::revision::{Millis, Revision};
use model::watch_event::{EventType, WatchEvent};
use serde_json::Value;
use std::collections::BTreeSet;
use std::sync::Arc;

/// The result of a replay.
#[derive(Clone, Debug)]
pub struct Replayed {
    /// The state after the last entry folded.
    pub state: State,
    /// The log's hash at the last entry folded.
    pub chain: ChainHash,
    /// The number of entries folded, without those that the base snapshot covers.
    pub entries: u64,
    /// The first and last revisions that were skipped, because their entries are damaged.
    pub skipped: Vec<(Revision, Revision)>,
}

/// Opens the log on `disk` read-only. A torn write at its end is ignored.
///
/// # Errors
/// If the log is damaged.
pub fn open(disk: Arc<dyn Disk>) -> Result<Log, HistoryError> {
    Ok(Log::open(disk, Options { read_only: true, ..Options::default() })?)
}

/// Applies the log from its start or from the snapshot `from` (see `History::beginning`), until
/// `done` returns true or the log ends. Verifies the hash chain at each entry. After damaged
/// entries it goes on from the next base snapshot, if there is one.
///
/// It also applies entries that may be uncommitted. Use `done` to stop before them.
///
/// # Errors
/// `NotRetained` if the log lacks its start and `from` is `None`. `Chain` if an entry was changed
/// after it was written.
pub fn replay(
    log: &Log,
    from: Option<BaseSnapshot>,
    done: &mut dyn FnMut(&State) -> bool,
) -> Result<Replayed, HistoryError> {
    let reader = log.reader();
    let (state, mut chain) = match (from, reader.start()) {
        (Some(from), _) => (from.state, from.chain),
        (None, 0) => (State::default(), ChainHash::default()),
        (None, _) => {
            return Err(HistoryError::NotRetained {
                oldest: History::open(reader.clone())?.oldest(),
            });
        }
    };
    let mut replay = LogReplay::new(reader.clone(), state, u64::MAX);
    let mut entries = 0;
    let mut skipped = Vec::new();
    while !done(replay.state()) {
        if let Err(error) = replay.peek() {
            let base = History::open(reader.clone())?.base_after_damage(&replay, error)?;
            skipped.push((replay.state().view.revision.next(), base.state.view.revision));
            chain = base.chain;
            replay.skip_to(base.state);
            continue;
        }
        let Some(step) = replay.step()? else { break };
        chain = chain.then(&step.frame);
        if chain != step.chain {
            return Err(HistoryError::Chain { index: step.frame.index });
        }
        entries += 1;
    }
    Ok(Replayed { state: replay.state().clone(), chain, entries, skipped })
}

/// One log entry with its commands and their changes, for display.
#[derive(Clone, Debug)]
pub struct Line {
    /// The entry's position in the log, counted from 0.
    pub index: u64,
    /// The term in which the entry was proposed.
    pub term: u64,
    /// See [`Position::leader`](crate::log::frame::Position::leader).
    pub leader: u64,
    /// The leader's timestamp; 0 for Raft's own entries.
    pub time: Millis,
    /// Commands, a blank entry or a membership.
    pub kind: Kind,
    /// The log's hash up to and including this entry.
    pub chain: ChainHash,
    /// Raft's membership, in consensus' own bytes; empty in entries of other kinds.
    pub membership: Bytes,
    /// The revisions it made: first and last; `None` if it changed nothing.
    pub revisions: Option<(Revision, Revision)>,
    /// The number of entries directly before this one that were skipped because of damage.
    pub damaged_before: u64,
    /// The entry's commands, in the order in which they were applied.
    pub commands: Vec<CommandLine>,
}

/// One command and its outcome.
#[derive(Clone, Debug)]
pub struct CommandLine {
    /// Retries of the command have the same id.
    pub id: CommandId,
    /// The user name of the command's author.
    pub actor: Box<str>,
    /// The user agent, or the controller's name.
    pub agent: Box<str>,
    /// The revision that triggered the command; 0 for a client's request.
    pub cause: Revision,
    /// The revision of the view that its author had read; 0 if none.
    pub read: Revision,
    /// The author's reason; may be empty.
    pub note: Box<str>,
    /// Whether this entry applied the command.
    pub result: LineResult,
    /// One change for each revision that the command made. A write that changed nothing has none.
    pub changes: Vec<ChangeLine>,
}

/// What the fold did with a command.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum LineResult {
    /// All conditions held, and the writes were applied.
    Done,
    /// The write whose condition did not hold, and why.
    Refused {
        /// The index of that write in the command.
        write: u32,
        /// How its condition failed.
        refusal: Refusal,
    },
    /// A retry: the outcome was that of an earlier entry.
    Again,
}

/// One object that a command changed.
#[derive(Clone, Debug)]
pub struct ChangeLine {
    /// Whether the object was added, modified or deleted.
    pub event_type: EventType,
    /// The object that changed.
    pub key: Key,
    /// The revision that this change made.
    pub revision: Revision,
    /// JSON pointers (RFC 6901) of the changed fields, at most `DIFFERENCES_MAX`. Empty for an
    /// added or deleted object.
    pub changed: Vec<String>,
}

/// An iterator that describes each entry of a log.
pub struct Lines {
    replay: LogReplay,
    /// Supplies the base snapshots from which the lines go on after damaged entries.
    history: Option<History>,
}

impl Lines {
    /// Describes the entries that `replay` applies.
    #[must_use]
    pub fn new(replay: LogReplay) -> Self {
        Self { replay, history: None }
    }

    /// Goes on after damaged entries from the next base snapshot, if there is one.
    ///
    /// # Errors
    /// If the directory cannot be read.
    pub fn skipping_damage(self) -> Result<Self, HistoryError> {
        Ok(Self { history: Some(History::open(self.replay.reader().clone())?), ..self })
    }

    /// Describes the whole log.
    ///
    /// # Errors
    /// `NotRetained` if the log lacks its start. Use `new` with a replay from a base snapshot
    /// instead.
    pub fn of(log: &Log) -> Result<Self, HistoryError> {
        match log.reader().start() {
            0 => Ok(Self::new(LogReplay::new(log.reader().clone(), State::default(), u64::MAX))),
            _ => Err(HistoryError::NotRetained {
                oldest: History::open(log.reader().clone())?.oldest(),
            }),
        }
    }

    /// Applies the next entry, and describes its commands and their changes. Returns `None` at the
    /// end of the log.
    fn line(&mut self) -> Result<Option<Line>, HistoryError> {
        // No entry after damaged ones can be applied to this state. So the replay jumps to the next
        // base snapshot, and the line reports how many entries were skipped.
        let next = self.replay.next_index();
        if let Some(history) = &self.history {
            while let Err(error) = self.replay.peek() {
                let base = history.base_after_damage(&self.replay, error)?;
                self.replay.skip_to(base.state);
            }
        }

        // A retry returns the first outcome, so only the outcomes from before this entry can show
        // that a command is a retry. The clone takes O(1).
        let before = self.replay.state().outcomes.clone();
        let Some(step) = self.replay.step()? else { return Ok(None) };
        let mut line = Line {
            index: step.frame.index,
            term: step.frame.term,
            leader: step.frame.leader,
            time: step.frame.time,
            kind: step.frame.kind,
            chain: step.chain,
            membership: if step.frame.kind == Kind::Membership {
                step.frame.payload.clone()
            } else {
                Bytes::new()
            },
            revisions: step
                .events
                .first()
                .zip(step.events.last())
                .map(|(first, last)| (first.revision, last.revision)),
            damaged_before: step.frame.index - next,
            commands: Vec::new(),
        };

        // A command and its retry may also be in the same entry.
        let mut seen = BTreeSet::new();
        for (command, outcome) in step.commands.iter().zip(&step.outcomes) {
            let again = before.by_id.contains_key(&command.id) || !seen.insert(command.id);
            line.commands.push(command_line(command, outcome, again, &step.events));
        }
        // Blank and membership entries have no timestamp, so they get that of their predecessor.
        line.time = self.replay.state().view.time;
        Ok(Some(line))
    }
}

impl Iterator for Lines {
    type Item = Result<Line, HistoryError>;

    fn next(&mut self) -> Option<Self::Item> {
        self.line().transpose()
    }
}

/// Describes one command with its share of the entry's `events`. A retry (`again`) has no changes.
fn command_line(
    command: &Command,
    outcome: &Outcome,
    again: bool,
    events: &[Arc<WatchEvent>],
) -> CommandLine {
    let (result, made) = match outcome {
        _ if again => (LineResult::Again, None),
        Outcome::Done { first, last, .. } => (LineResult::Done, Some(*first..=*last)),
        Outcome::Refused { write, refusal } => {
            (LineResult::Refused { write: *write, refusal: refusal.clone() }, None)
        }
    };
    let made = events
        .iter()
        .filter(|event| made.as_ref().is_some_and(|made| made.contains(&event.revision)));
    CommandLine {
        id: command.id,
        actor: command.actor.clone(),
        agent: command.agent.clone(),
        cause: command.cause,
        read: command.read,
        note: command.note.clone(),
        result,
        changes: made.map(|event| change_line(event)).collect(),
    }
}

fn change_line(event: &WatchEvent) -> ChangeLine {
    let mut changed = Vec::new();
    if let (EventType::Modified, Some(before)) = (event.event_type, &event.before) {
        differences(&before.value(), &event.object.value(), &mut String::new(), &mut changed);
    }
    ChangeLine {
        event_type: event.event_type,
        key: event.object.key.clone(),
        revision: event.revision,
        changed,
    }
}

/// Collects the JSON pointers of the fields that differ between two values, except for
/// `resourceVersion`.
fn differences(before: &Value, after: &Value, at: &mut String, found: &mut Vec<String>) {
    if before == after || found.len() >= DIFFERENCES_MAX || at == "/metadata/resourceVersion" {
        return;
    }
    let (Value::Object(old), Value::Object(new)) = (before, after) else {
        found.push(at.clone());
        return;
    };
    let removed = old.keys().filter(|field| !new.contains_key(*field));
    for field in new.keys().chain(removed) {
        let length = at.len();
        at.push('/');
        at.push_str(&field.replace('~', "~0").replace('/', "~1"));
        differences(
            old.get(field).unwrap_or(&Value::Null),
            new.get(field).unwrap_or(&Value::Null),
            at,
            found,
        );
        at.truncate(length);
    }
}
