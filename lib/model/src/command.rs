//! The commands in the log and their outcomes. A command holds whole objects and preconditions, so
//! replaying it runs no API logic.
use crate::object::key::Key;
use crate::object::{Body, Object};
use crate::revision::{Millis, Revision};
use std::sync::Arc;

/// Chosen by the author, so that a retry after a lost reply returns the first outcome.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
pub struct CommandId(pub u128);

/// One atomic change of any number of objects: all its writes happen, or none.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Command {
    pub id: CommandId,
    /// The user name, such as `system:node:n1` or `system:controller:deployment`.
    pub actor: Box<str>,
    /// The user agent, or the controller's name.
    pub agent: Box<str>,
    /// The revision that triggered the command; 0 for a client's request.
    pub cause: Revision,
    /// The revision of the view its author had read; 0 if none.
    pub read: Revision,
    /// The author's reason, such as the scheduler's explanation; may be empty.
    pub note: Box<str>,
    pub writes: Vec<Write>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Write {
    pub key: Key,
    pub condition: Condition,
    pub change: Change,
}

/// The precondition of a write.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Condition {
    Absent,
    Exists,
    Revision(Revision),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Change {
    Put(Body),
    Delete,
}

/// One log entry: a batch of commands with the leader's timestamp.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Entry {
    /// Never earlier than the time of the previous entry.
    pub time: Millis,
    /// The leader's term.
    pub epoch: u64,
    pub commands: Vec<Command>,
}

/// The result of a command. It is the same on every member and on every retry.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// The writes were applied at revisions `first ..= last`, in order. A write that changes
    /// nothing uses no revision.
    Done { first: Revision, last: Revision, objects: Vec<Arc<Object>> },
    /// The precondition of the write at index `write` failed. Nothing was changed.
    Refused { write: u32, refusal: Refusal },
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Refusal {
    /// The condition was `Absent`, but the object exists.
    Exists,
    /// The condition was `Exists` or `Revision`, but the object does not exist.
    NotFound,
    /// The condition was `Revision`, but the object has a different revision.
    Conflict { current: Revision },
    /// The command was made by a deposed leader's clock or is malformed.
    Malformed(Box<str>),
}
