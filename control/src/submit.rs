//! Submits writes of the member itself and of nodes. Controllers submit through
//! `controller_manager`.
use consensus::{Member, SubmitError};
use model::command::{Command, CommandId, Outcome, Write};
use model::revision::Revision;

/// The user and the program that the log records for a command.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Actor<'a> {
    pub(crate) actor: &'a str,
    pub(crate) agent: &'a str,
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
    let id = CommandId(rt::unique());
    let (actor, agent) = (by.actor.into(), by.agent.into());
    let note = note.into();
    member.submit(Command { id, actor, agent, read, note, writes, ..Command::default() }).await
}
