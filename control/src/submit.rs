//! Submits writes of the member itself and of nodes. Controllers submit through
//! `controller_manager`.
pub(crate) mod limit_events;

use consensus::{Member, SubmitError};
use model::command::{Command, CommandId, Outcome, Write};
use model::revision::Revision;

/// The user and the program that the log records for a command.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Actor<'a> {
    pub(crate) actor: &'a str,
    pub(crate) agent: &'a str,
}

impl Actor<'_> {
    /// A new command of this actor, who has read the revision `read`.
    pub(crate) fn command(self, read: Revision, writes: Vec<Write>) -> Command {
        let id = CommandId(rt::unique());
        let actor = self.actor.into();
        let agent = self.agent.into();
        Command { id, actor, agent, read, writes, ..Command::default() }
    }
}

/// Records who requested a membership change, because Raft's own entry has no actor.
///
/// # Errors
/// As `Member::submit`.
pub(crate) async fn record_membership_change(
    member: &Member,
    by: Actor<'_>,
    what: &str,
) -> Result<(), SubmitError> {
    command(member, by, member.view().revision(), what, Vec::new()).await.map(|_| ())
}

/// Submits writes in one command.
///
/// # Errors
/// As `Member::submit`.
pub(crate) async fn submit(
    member: &Member,
    by: Actor<'_>,
    read: Revision,
    writes: Vec<Write>,
) -> Result<Outcome, SubmitError> {
    command(member, by, read, "", writes).await
}

/// Submits writes with a note for the log.
///
/// # Errors
/// As `Member::submit`.
pub(crate) async fn command(
    member: &Member,
    by: Actor<'_>,
    read: Revision,
    note: &str,
    writes: Vec<Write>,
) -> Result<Outcome, SubmitError> {
    member.submit(Command { note: note.into(), ..by.command(read, writes) }).await
}
