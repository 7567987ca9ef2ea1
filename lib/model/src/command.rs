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
    /// A second command with the same id is not applied again.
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
    /// Applied in order. Each sees the effect of those before it.
    pub writes: Vec<Write>,
}

/// A conditional change of one object.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Write {
    /// The object to change.
    pub key: Key,
    /// If it fails, the whole command is refused.
    pub condition: Condition,
    /// The object's new state.
    pub change: Change,
}

/// The precondition of a write.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Condition {
    /// No object has the key.
    Absent,
    /// An object has the key, at any revision.
    Exists,
    /// The object exists, and was last changed at this revision.
    Revision(Revision),
}

/// What a write does to its object.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Change {
    /// Creates the object, or replaces it and keeps its uid and creation time.
    Put(Body),
    /// Removes the object at once. Finalizers are checked before the log.
    Delete,
}

/// One log entry: a batch of commands with the leader's timestamp.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Entry {
    /// Never earlier than the time of the previous entry.
    pub time: Millis,
    /// The leader's term.
    pub epoch: u64,
    /// Applied in order. Each succeeds or is refused on its own.
    pub commands: Vec<Command>,
}

/// The result of a command. It is the same on every member and on every retry.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// The writes were applied at revisions `first ..= last`, in order. A write that changes
    /// nothing uses no revision.
    Done {
        /// The first revision that the command used.
        first: Revision,
        /// The revision of the state after the command.
        last: Revision,
        /// The object that each write left; for a deletion, its last state.
        objects: Vec<Arc<Object>>,
    },
    /// The precondition of a write failed. Nothing was changed.
    Refused {
        /// The index of that write in the command.
        write: u32,
        /// How its precondition failed.
        refusal: Refusal,
    },
}

/// Why the fold did not apply a command.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Refusal {
    /// The condition was `Absent`, but the object exists.
    Exists,
    /// The condition was `Exists` or `Revision`, but the object does not exist.
    NotFound,
    /// The condition was `Revision`, but the object has a different revision.
    Conflict {
        /// The revision that the object has.
        current: Revision,
    },
    /// The command was made by a deposed leader's clock or is malformed.
    Malformed(Box<str>),
}
