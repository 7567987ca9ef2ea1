//! The result of a controller or the scheduler: proposed writes and a wake-up time. The controller
//! manager adds the actor, the cause and the revision read, and submits the commands.
use crate::command::Write;
use crate::revision::Millis;

/// The writes of one atomic command.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ProposedCommand {
    /// All of them happen, or none.
    pub writes: Vec<Write>,
    /// The reason to record in the log, as compact JSON or a few words; may be empty.
    pub note: String,
}

/// The result of reconciling one key at one view and time. Its commands are independent. If one is
/// refused, the key is reconciled again on a newer view.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Decision {
    /// In the order in which they are submitted.
    pub commands: Vec<ProposedCommand>,
    /// Reconcile the key again at this time, even if nothing changes.
    pub wake_at: Option<Millis>,
}

impl Decision {
    /// No writes and no wake-up.
    #[must_use]
    pub fn idle() -> Self {
        Self::default()
    }

    /// One atomic command; idle if there are no writes.
    #[must_use]
    pub fn one(writes: Vec<Write>, note: impl Into<String>) -> Self {
        let mut decision = Self::default();
        decision.push(writes, note);
        decision
    }

    /// Adds a command, unless it has no writes.
    pub fn push(&mut self, writes: Vec<Write>, note: impl Into<String>) {
        if !writes.is_empty() {
            self.commands.push(ProposedCommand { writes, note: note.into() });
        }
    }

    /// Requests a wake-up at `time`, unless an earlier one is already requested.
    pub fn wake(&mut self, time: Millis) {
        self.wake_at = Some(self.wake_at.map_or(time, |at| at.min(time)));
    }
}
