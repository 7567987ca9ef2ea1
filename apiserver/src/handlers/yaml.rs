//! Serves `/rutter/v1/yaml/`, through which the console prints, reads and merges YAML.
//!
//! These calls compute their answers from their bodies, and write nothing. They use the schemas of
//! the kinds, so each user may make them who may read the OpenAPI documents. Only the authors of an
//! edit's conflicts come from the log, for a user who may list its changes.
use crate::authorization;
use crate::flow_control::seat::Seat;
use crate::handlers::history::reading::with_past_of;
use crate::http::request::{Request, Response};
use crate::limits::holder::Holder;
use crate::state::ServerState;
use api::authorization::AuthorizationAttributes;
use api::codec::json;
use api::status::Status;
use api::user::UserInfo;
use debugger::undo::edit::text::{Printing, TypedText};
use debugger::undo::edit::{EditConflicts, EditRequest, Merged};
use futures::FutureExt as _;
use model::json::memory;
use serde::de::DeserializeOwned;
use serde_json::json;
use std::sync::Arc;

/// A user who may get this URL may make the calls.
pub const PERMITTING_PATH: &str = "/openapi/v3";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum YamlCall {
    Print,
    Read,
    Merge,
}

impl YamlCall {
    #[must_use]
    pub fn named(name: &str) -> Option<Self> {
        match name {
            "print" => Some(Self::Print),
            "read" => Some(Self::Read),
            "merge" => Some(Self::Merge),
            _ => None,
        }
    }
}

/// Answers on a worker thread, and charges the memory of the decoded body to the user.
///
/// # Errors
/// 400 for a malformed body or text, 410 for the edit of a replaced object, 429 if too many
/// requests of the user wait.
pub async fn serve(
    state: &Arc<ServerState>,
    call: YamlCall,
    http: &Request,
    user: &UserInfo,
    seat: &Seat,
) -> Result<Response, Status> {
    let holder = Holder::of(Some(user), http.from);
    let bytes = http.body.len() * memory::EXPANSION_MAX;
    let acquiring = state.workers.decoded_bytes.acquire(&holder, bytes).map(Ok);
    let memory = seat.receive(std::pin::pin!(acquiring)).await?;

    let answering = {
        let state = state.clone();
        let user = user.clone();
        let body = http.body.clone();
        async move {
            let _memory = memory;
            answer(&state, call, &user, &body).await
        }
    };
    state.workers.drive(&holder, answering.boxed()).await?
}

async fn answer(
    state: &Arc<ServerState>,
    call: YamlCall,
    user: &UserInfo,
    body: &[u8],
) -> Result<Response, Status> {
    let kinds = state.kinds(&state.member().view());
    let answer = match call {
        YamlCall::Print => json!({"text": decode::<Printing>(body)?.print(&kinds)?}),
        YamlCall::Read => json!({"objects": decode::<TypedText>(body)?.read()?}),
        YamlCall::Merge => {
            let mut merged = decode::<EditRequest>(body)?.merge(&kinds)?;
            if let Merged::Conflicts(conflicts) = &mut merged {
                name_authors(state, user, conflicts).await;
            }
            json!(merged)
        }
    };
    Ok(Response::value(200, &answer))
}

fn decode<T: DeserializeOwned>(body: &[u8]) -> Result<T, Status> {
    let parsed = json::read(body)
        .map_err(|reason| Status::bad_request(format!("{reason}; use kubectl for this object")))?;
    // serde's message may quote a value, and the audit log has the messages of errors.
    serde_json::from_value(parsed.value).map_err(|_| {
        Status::bad_request("the body has other fields than this call; load the console again")
    })
}

/// A conflict can be resolved without its author, so no error here fails the request.
async fn name_authors(state: &Arc<ServerState>, user: &UserInfo, conflicts: &mut EditConflicts) {
    let Some(namespace) = conflicts.namespace() else { return };
    let changes = AuthorizationAttributes {
        verb: "list",
        group: api::history::GROUP,
        resource: "changes",
        namespace,
        ..AuthorizationAttributes::default()
    };
    if authorization::authorize_at(state, &state.member().view(), user, &changes).is_err() {
        return;
    }

    let mut copy = conflicts.clone();
    let named = with_past_of(state, user, namespace, move |past| {
        copy.name_authors(past)?;
        Ok(copy)
    });
    match named.await {
        Ok(named) => *conflicts = named,
        Err(status) => {
            let error = &status.message;
            tracing::debug!(%error, "cannot read the history; the conflicts have no authors");
        }
    }
}
