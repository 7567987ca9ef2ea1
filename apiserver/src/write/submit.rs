//! Submits commands to the log, and turns failures into a `Status`.
//!
//! Every write of a client passes here, so this is where Secrets are sealed and sizes are checked.
//! The writes of a transaction go to its draft instead, until `submit_draft` submits them together.
//!
//! A result has two levels. The inner error, `RefusedWrite`, proves that the command has changed
//! nothing, so the caller may decide again and submit another. The outer error ends the request.
//! The member retries while an outcome is unknown, and a 504 means that it has given up: the write
//! may have happened.
use super::{secrets, size};
use crate::limits::{RARE_DELAY, REVISION_WAIT_MAX, WRITE_ATTEMPTS};
use crate::request::draft::Draft;
use crate::request::unconfirmed_write::{FirstCommand, UnconfirmedWrite};
use crate::resource::ResourceRequest;
use crate::state::ServerState;
use api::status::{Reason, Status};
use api::user::UserInfo;
use consensus::SubmitError;
use model::command::{Change, Command, CommandId, Outcome, Refusal, Write};
use model::injected_bugs::{Bug, injected};
use model::note::{Note, RequestNote};
use model::object::Object;
use model::revision::Revision;
use std::ops::RangeInclusive;
use std::sync::Arc;

/// The write whose condition failed, by its index in the command. The command changed nothing.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RefusedWrite {
    pub write: usize,
    pub refusal: Refusal,
}

impl RefusedWrite {
    /// Whether the request's own object, which is the first of its command, no longer exists.
    pub(super) fn is_object_missing(&self) -> bool {
        self.write == 0 && self.refusal == Refusal::NotFound
    }
}

/// The result of a command that was applied.
struct Done {
    revisions: RangeInclusive<Revision>,
    /// The object that each write has left. The list is empty if the first reply was lost.
    objects: Vec<Arc<Object>>,
}

/// Submits `writes` as one command. Returns the resulting objects, or the write whose condition
/// failed.
///
/// # Errors
/// 503, 504 or 413 if there is no outcome.
pub async fn submit(
    request: &ResourceRequest,
    read: Revision,
    writes: Vec<Write>,
) -> Result<Result<Vec<Arc<Object>>, RefusedWrite>, Status> {
    if let Some(draft) = &request.draft {
        size::check(request, &writes)?;
        return Ok(draft.stage(writes).map_err(|(write, refusal)| RefusedWrite { write, refusal }));
    }
    if crate::encryption::applies_to(&request.kind.resource) {
        return Box::pin(submit_secrets(request, read, writes)).await;
    }
    submit_unchanged(request, read, writes).await
}

/// Submits the writes of a draft as one command, whose note has the name `transaction` and the
/// `digest` of its preview. Returns its revisions, or `None` if an object has changed since the
/// draft began.
///
/// # Errors
/// As `submit`.
pub async fn submit_draft(
    request: &ResourceRequest,
    draft: &Draft,
    transaction: &str,
    digest: Option<&str>,
) -> Result<Option<RangeInclusive<Revision>>, Status> {
    let (writes, _) = secrets::seal_all(&request.state, &draft.writes()).await?;
    size::check(request, &writes)?;
    let note = RequestNote {
        transaction: Some(transaction.into()),
        digest: digest.map(Into::into),
        ..request.origin.note()
    };
    let note = Note::Request(note).encode().into();
    let command = Command { note, ..command(request, draft.base.revision(), writes) };
    let outcome =
        await_outcome(&request.state, request.origin.unconfirmed.as_deref(), command).await?;
    model::mark!("transaction-lost-race", if outcome.is_err());
    Ok(outcome.ok().map(|done| done.revisions))
}

/// Seals the Secrets, again if the key changes meanwhile, and opens the results.
async fn submit_secrets(
    request: &ResourceRequest,
    read: Revision,
    writes: Vec<Write>,
) -> Result<Result<Vec<Arc<Object>>, RefusedWrite>, Status> {
    let state = &request.state;
    for _ in 0..WRITE_ATTEMPTS {
        let (sealed, own_key) = secrets::seal_all(state, &writes).await?;
        match submit_unchanged(request, read, sealed).await? {
            // This is the write that `seal_all` has appended: the active key has changed.
            Err(refused) if refused.write == writes.len() => {
                model::mark!("encryption-key-changed-during-write")
            }
            Err(refused) => return Ok(Err(refused)),
            Ok(all) => {
                // If the answer is late, the member may have forgotten the key already.
                let open = |one| own_key.open(one).unwrap_or_else(|_| secrets::shown(state, one));
                return Ok(Ok(all.iter().map(open).collect()));
            }
        }
    }
    Err(secrets::no_key("the encryption key keeps changing"))
}

/// Submits writes that need no sealing, or are sealed already.
async fn submit_unchanged(
    request: &ResourceRequest,
    read: Revision,
    writes: Vec<Write>,
) -> Result<Result<Vec<Arc<Object>>, RefusedWrite>, Status> {
    size::check(request, &writes)?;
    let unconfirmed = request.origin.unconfirmed.as_deref();
    submit_command(&request.state, unconfirmed, command(request, read, writes)).await
}

/// Builds the command of a client. `read` is the revision on which the request has decided.
fn command(request: &ResourceRequest, read: Revision, writes: Vec<Write>) -> Command {
    Command {
        id: CommandId(rt::unique()),
        actor: request.user.name.clone(),
        agent: request.agent().into(),
        cause: Revision(0),
        read,
        read_index: 0,
        note: Note::Request(request.origin.note()).encode().into(),
        writes,
    }
}

/// Submits the API server's own writes, with the cluster as their author.
///
/// # Errors
/// As `submit`.
pub async fn as_cluster(
    state: &ServerState,
    read: Revision,
    note: &str,
    writes: Vec<Write>,
) -> Result<Result<Vec<Arc<Object>>, RefusedWrite>, Status> {
    let command = Command {
        id: CommandId(rt::unique()),
        actor: UserInfo::cluster().name,
        agent: "founding".into(),
        cause: Revision(0),
        read,
        read_index: 0,
        note: note.into(),
        writes,
    };
    submit_command(state, None, command).await
}

/// Submits a command and returns its objects, which it reads from a view if the outcome lacks them.
async fn submit_command(
    state: &ServerState,
    unconfirmed: Option<&UnconfirmedWrite>,
    command: Command,
) -> Result<Result<Vec<Arc<Object>>, RefusedWrite>, Status> {
    let keys: Vec<_> = command
        .writes
        .iter()
        .map(|write| (write.key.clone(), write.change == Change::Delete))
        .collect();
    let mut outcome = await_outcome(state, unconfirmed, command).await?;
    if let Ok(done) = &mut outcome
        && model::rare_branch!("write-result-lost")
    {
        // The outcome of a repeated command comes late, and has no objects.
        done.objects.clear();
        rt::sleep(RARE_DELAY).await;
    }
    match outcome {
        Ok(Done { objects, .. }) if objects.len() == keys.len() => Ok(Ok(objects)),
        Ok(Done { revisions, .. }) => {
            model::mark!("write-result-read-again");
            reread(state, *revisions.end(), &keys).await.map(Ok)
        }
        Err(refused) => Ok(Err(refused)),
    }
}

/// Passes a command to the member, and sorts the result into success, a failed condition that the
/// caller may handle, and an error for the client. `unconfirmed` is set if the request has relied
/// on a leader's view that no majority has confirmed.
async fn await_outcome(
    state: &ServerState,
    unconfirmed: Option<&UnconfirmedWrite>,
    command: Command,
) -> Result<Result<Done, RefusedWrite>, Status> {
    if model::rare_branch!("api-write-delayed") {
        rt::sleep(RARE_DELAY).await;
    }
    // A leader authorizes a write on its own view, without asking whether it still leads. So the
    // request's first command may enter the log only in that leader's term, which proves that the
    // view was current. Later commands need no such proof.
    let result = match unconfirmed {
        Some(write) if write.first_command() != Some(FirstCommand::Logged) => {
            write.submit(command).await
        }
        _ => state.member().submit(command).await,
    };
    match result {
        Ok(Outcome::Done { first, last, objects }) => {
            Ok(Ok(Done { revisions: first..=last, objects }))
        }
        // This is no conflict, so a retry would not help.
        Ok(Outcome::Refused { write, refusal: Refusal::Malformed(reason) }) => {
            tracing::error!(
                error = %reason, write,
                "the log rejected a malformed command from the API server; the request fails with \
                 500"
            );
            Err(Status::internal(reason))
        }
        Ok(Outcome::Refused { write, refusal }) => {
            Ok(Err(RefusedWrite { write: usize::try_from(write).unwrap_or_default(), refusal }))
        }
        Err(SubmitError::TooLarge(reason)) => {
            Err(Status::new(413, Reason::RequestEntityTooLarge, reason))
        }
        Err(SubmitError::NoSpace(reason)) => {
            model::mark!("api-write-found-no-space");
            Err(Status::new(507, Reason::InsufficientStorage, reason))
        }
        Err(SubmitError::Unavailable(reason)) => Err(Status::unavailable(reason)),
        // Unlike after the errors above, the command may be in the log, and the client must know
        // that before it retries.
        Err(SubmitError::Unknown(reason)) => {
            model::mark!("api-write-outcome-unknown");
            let message = format!("Timeout: the write may or may not have happened: {reason}");
            let mut status = Status::new(504, Reason::Timeout, message);
            status.retry_after_seconds = 1;
            Err(status)
        }
    }
}

/// Reads the objects of a command whose first reply was lost. `keys` has the key of each write, and
/// whether the write was a deletion.
async fn reread(
    state: &ServerState,
    last: Revision,
    keys: &[(model::object::key::Key, bool)],
) -> Result<Vec<Arc<Object>>, Status> {
    // A later version is somebody else's. The client may have no right to read it, and with its
    // resourceVersion it would overwrite a change that it takes for its own.
    let own_versions = |view: &store::view::View| -> Option<Vec<Arc<Object>>> {
        let written = keys.iter().filter(|(_, deleted)| !deleted);
        let is_own =
            |revision: Revision| revision <= last || injected(Bug::RetriedWriteShowsLaterVersion);
        let own = |key| view.get_key(key).filter(|object| is_own(object.revision)).cloned();
        written.map(|(key, _)| own(key)).collect()
    };
    let present = rt::timeout(REVISION_WAIT_MAX, state.member().reached(last))
        .await
        .ok_or_else(result_lost)?;
    if let Some(objects) = own_versions(&present) {
        return Ok(objects);
    }
    model::mark!("retried-write-read-from-the-past");
    // The client must learn that its write has happened, which an error of this read would hide.
    let Ok(Some(past)) = state.member().view_at(last).await else { return Err(result_lost()) };
    own_versions(&past).ok_or_else(result_lost)
}

/// Returns the error for a write that has succeeded, but whose objects cannot be read.
fn result_lost() -> Status {
    Status::new(504, Reason::Timeout, "Timeout: the write happened, but its result cannot be shown")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::state::ServerConfig;
    use model::command::Condition;
    use model::object::key::Key;

    /// The log remembers the revisions of an applied command, but not its objects.
    #[tokio::test]
    async fn a_repeated_command_returns_its_own_version_of_the_object() {
        let _marks = model::marks::ExpectedMarks::new(&["write-result-read-again"]);
        let state = ServerState::new(ServerConfig::new(consensus::Member::standalone()));
        let key = Key::new("nodes", "", "a");
        let node =
            serde_json::json!({"apiVersion": "v1", "kind": "Node", "metadata": {"name": "a"}});
        let change = Change::Put(api::kinds::body("nodes", &node).expect("a body"));
        let write = Write { key: key.clone(), condition: Condition::Absent, change };
        let command = store::testing::command(7, vec![write.clone()]);
        state.member().submit(command.clone()).await.expect("it is in the log");
        let stored = state.member().view().get_key(&key).cloned().expect("it is created");

        let repeat = async || {
            let repeated = submit_command(&state, None, command.clone()).await;
            let Ok(Ok(objects)) = repeated else { panic!("the repeated command has failed") };
            assert_eq!(objects, std::slice::from_ref(&stored));
        };
        repeat().await;

        let deletion = Write { key, condition: Condition::Exists, change: Change::Delete };
        for (id, write) in [(8, deletion), (9, write)] {
            let other = store::testing::command(id, vec![write]);
            state.member().submit(other).await.expect("it is in the log");
        }
        repeat().await;
    }
}
