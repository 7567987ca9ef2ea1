//! The commands in the log and their outcomes. A command holds objects and preconditions, so
//! replaying it runs no API logic.
use crate::object::key::Key;
use crate::object::{Body, Identity, Object};
use crate::revision::{Millis, Revision};
use crate::splice::Splice;
use std::sync::Arc;

/// Chosen by the author, so that a retry after a lost reply returns the first outcome.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
pub struct CommandId(pub u128);

/// One atomic change of any number of objects: all its writes happen, or none.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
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
    /// The log index of that view, which also gives the time of a decision; 0 if it is unknown.
    pub read_index: u64,
    /// An encoded [`Note`](crate::note::Note); may be empty.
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
    /// Only tests the condition. It needs format 2.
    Check,
    /// A `Put` that is stored as a difference. Its condition must be `Revision`. Authors write
    /// whole objects: only consensus makes splices, as a command enters the log.
    Splice(Arc<Splice>),
}

/// One log entry: a batch of commands with the leader's timestamp.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Entry {
    /// The log's time rises to this.
    pub time: Millis,
    /// The clocks have jumped: the log's time becomes `time`, even if that is earlier, and the
    /// stored outcomes count as new. It needs format 2.
    pub sets_time: bool,
    /// The revision rises to this before the commands. Only a recovery sets it, with format 2.
    pub floor: Revision,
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
    /// The command writes one key twice, or has a splice that cannot be applied.
    Malformed(Box<str>),
}

impl Entry {
    /// An entry that neither sets the time nor has a floor.
    #[must_use]
    pub fn new(time: Millis, epoch: u64, commands: Vec<Command>) -> Self {
        Self { time, sets_time: false, floor: Revision(0), epoch, commands }
    }
}

impl Command {
    /// Replaces each splice with the `Put` that its author wrote, if `outcome` has the object.
    pub fn expand_splices(&mut self, outcome: &Outcome) {
        let Outcome::Done { objects, .. } = outcome else { return };
        let mut objects = objects.iter().peekable();
        for write in &mut self.writes {
            let object = objects.next_if(|object| object.key == write.key);
            if let (Some(object), Change::Splice(_)) = (object, &write.change) {
                write.change = Change::Put(object.body());
            }
        }
    }
}

impl Write {
    /// Gives the object that this write creates a chosen identity.
    #[must_use]
    pub fn identified(mut self, identity: Identity) -> Self {
        if let Change::Put(body) = &mut self.change {
            body.identity = Some(identity);
        }
        self
    }
}

impl Change {
    /// Returns the body of a `Put`.
    #[must_use]
    pub fn body(&self) -> Option<&Body> {
        match self {
            Self::Put(body) => Some(body),
            Self::Delete | Self::Check | Self::Splice(_) => None,
        }
    }
}
