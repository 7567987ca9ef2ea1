//! Submits commands to the log and turns failures into a `Status`. The member retries while an
//! outcome is unknown.
use super::{secrets, size};
use crate::limits::{REVISION_WAIT_MAX, WRITE_ATTEMPTS};
use crate::request::draft::Draft;
use crate::request::resource::ResourceRequest;
use crate::request::unconfirmed_write::{FirstCommand, UnconfirmedWrite};
use crate::state::ServerState;
use api::status::Status;
use api::user::UserInfo;
use consensus::SubmitError;
use model::command::{Change, Command, CommandId, Outcome, Refusal, Write};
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

/// The result of a command that was applied.
struct Done {
    revisions: RangeInclusive<Revision>,
    /// Empty if the first reply was lost.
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

/// Submits the writes of a draft as one command, whose note names it `transaction`. Returns its
/// revisions, or `None` if an object has changed since the draft began.
///
/// # Errors
/// As `submit`.
pub async fn submit_draft(
    request: &ResourceRequest,
    draft: &Draft,
    transaction: &str,
) -> Result<Option<RangeInclusive<Revision>>, Status> {
    let writes = secrets::seal_all(&request.state, &draft.writes()).await?;
    size::check(request, &writes)?;
    let note = request.origin.note(Some(transaction));
    let command = Command { note, ..command(request, draft.base.revision(), writes) };
    let outcome =
        await_outcome(&request.state, request.origin.unconfirmed.as_deref(), command).await?;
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
        match submit_unchanged(request, read, secrets::seal_all(state, &writes).await?).await? {
            Err(refused) if refused.write == writes.len() => {}
            Err(refused) => return Ok(Err(refused)),
            Ok(all) => return Ok(Ok(all.iter().map(|one| secrets::shown(state, one)).collect())),
        }
    }
    Err(secrets::no_key("the encryption key keeps changing"))
}

async fn submit_unchanged(
    request: &ResourceRequest,
    read: Revision,
    writes: Vec<Write>,
) -> Result<Result<Vec<Arc<Object>>, RefusedWrite>, Status> {
    size::check(request, &writes)?;
    let unconfirmed = request.origin.unconfirmed.as_deref();
    submit_command(&request.state, unconfirmed, command(request, read, writes)).await
}

fn command(request: &ResourceRequest, read: Revision, writes: Vec<Write>) -> Command {
    Command {
        id: CommandId(rt::unique()),
        actor: request.user.name.clone(),
        agent: request.agent().into(),
        cause: Revision(0),
        read,
        read_index: 0,
        note: request.origin.note(None),
        writes,
    }
}

/// As `submit`, for the API server's own writes.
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
    match await_outcome(state, unconfirmed, command).await? {
        Ok(Done { objects, .. }) if objects.len() == keys.len() => Ok(Ok(objects)),
        Ok(Done { revisions, .. }) => reread(state, *revisions.end(), &keys).await.map(Ok),
        Err(refused) => Ok(Err(refused)),
    }
}

async fn await_outcome(
    state: &ServerState,
    unconfirmed: Option<&UnconfirmedWrite>,
    command: Command,
) -> Result<Result<Done, RefusedWrite>, Status> {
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
            Err(Status::new(413, "RequestEntityTooLarge", reason))
        }
        Err(SubmitError::NoSpace(reason)) => Err(Status::new(507, "InsufficientStorage", reason)),
        Err(SubmitError::Unavailable(reason)) => Err(Status::unavailable(reason)),
        Err(SubmitError::Unknown(reason)) => {
            let message = format!("Timeout: the write may or may not have happened: {reason}");
            let mut status = Status::new(504, "Timeout", message);
            status.retry_after_seconds = 1;
            Err(status)
        }
    }
}

/// Reads the objects of a command whose first reply was lost.
async fn reread(
    state: &ServerState,
    last: Revision,
    keys: &[(model::object::key::Key, bool)],
) -> Result<Vec<Arc<Object>>, Status> {
    let lost = || {
        Status::new(504, "Timeout", "Timeout: the write happened, but its result cannot be shown")
    };
    // The view need not have exactly this revision: the client may be shown a newer object.
    let view =
        rt::timeout(REVISION_WAIT_MAX, state.member().reached(last)).await.ok_or_else(lost)?;
    let found = keys
        .iter()
        .filter(|(_, deleted)| !deleted)
        .map(|(key, _)| view.get_key(key).cloned().ok_or_else(lost));
    found.collect()
}
