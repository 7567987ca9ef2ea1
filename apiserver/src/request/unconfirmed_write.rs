//! A write that a leader has authorized and admitted without asking whether it still leads.
//!
//! The log checks the conditions of a command, but not the rights of its author. So the request's
//! first command may enter the log only in that leader's term, which proves that the view was
//! current. `filters::confirmation` handles the requests that end without this proof.
use consensus::{Leader, SubmitError};
use model::command::{Command, Outcome};
use std::fmt;
use std::sync::OnceLock;

/// What became of the request's first command.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum FirstCommand {
    /// It has an outcome from the leader's term.
    Logged,
    /// The term ended first, and the command has changed nothing.
    Cancelled,
}

/// The leader on whose view a request relies, and what the log has shown about that view.
pub struct UnconfirmedWrite {
    pub(crate) leader: Leader,
    first_command: OnceLock<FirstCommand>,
}

impl UnconfirmedWrite {
    pub(crate) fn new(leader: Leader) -> Self {
        Self { leader, first_command: OnceLock::new() }
    }

    /// Returns `None` if the request has submitted nothing, or has got only errors.
    pub(crate) fn first_command(&self) -> Option<FirstCommand> {
        self.first_command.get().copied()
    }

    /// Submits a command in the leader's term.
    ///
    /// # Errors
    /// As `Member::submit`, and `Unavailable` if the command was cancelled.
    pub(crate) async fn submit(&self, command: Command) -> Result<Outcome, SubmitError> {
        let outcome = self.leader.submit_or_cancel(command).await?;
        self.first_command.get_or_init(|| match outcome {
            Some(_) => FirstCommand::Logged,
            None => FirstCommand::Cancelled,
        });
        outcome.ok_or_else(|| SubmitError::Unavailable("the leader has changed".into()))
    }
}

impl fmt::Debug for UnconfirmedWrite {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "term {}: {:?}", self.leader.term(), self.first_command())
    }
}
