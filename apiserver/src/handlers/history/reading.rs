//! Runs a function of the debugger for a request.
use crate::authorization::caller::CallerAccess;
use crate::authorization::history;
use crate::limits::holder::Holder;
use crate::request::info::RequestInfo;
use crate::resource::ResourceRequest;
use crate::state::ServerState;
use api::authorization::AuthorizationAttributes;
use api::status::Status;
use api::user::UserInfo;
use debugger::moment;
use debugger::past::Past;
use model::revision::Revision;
use std::sync::Arc;

/// Calls `answer` on a blocking thread, with the newest view and the caller's rights.
///
/// # Errors
/// 403 if the caller may not read the past of the request's namespace, 503 without history, or the
/// error of `answer`.
pub async fn with_past<T: Send + 'static>(
    request: &ResourceRequest,
    answer: impl FnOnce(Past<'_>) -> Result<T, Status> + Send + 'static,
) -> Result<T, Status> {
    let namespace = &request.target.namespace;
    let attributes = AuthorizationAttributes { namespace, ..AuthorizationAttributes::default() };
    history::authorize(&request.state, &request.user, &attributes).await?;
    read(&request.state, &request.user, answer).await
}

/// Returns the revision of the mark that `target` names, among the marks that `user` may read.
///
/// # Errors
/// As `moment::resolve`.
pub async fn resolve_mark(
    state: &Arc<ServerState>,
    user: &UserInfo,
    target: &RequestInfo,
) -> Result<Revision, Status> {
    let namespace = target.namespace.clone();
    let name = target.name.clone();
    read(state, user, move |past| moment::resolve(past, &namespace, &name)).await
}

async fn read<T: Send + 'static>(
    state: &Arc<ServerState>,
    user: &UserInfo,
    answer: impl FnOnce(Past<'_>) -> Result<T, Status> + Send + 'static,
) -> Result<T, Status> {
    // The member has few threads for the past, and serves them in order of arrival.
    let queue = state.debugger_queue(Holder::of(Some(user), None));
    let permit = queue.acquire_owned().await.expect("the semaphore is never closed");

    let present = state.member().view();
    let member = state.member();
    let kinds = state.kinds(&present);
    let now = member.now();
    let state = state.clone();
    let user = user.clone();
    let answered = member.read_history(move |history| {
        let access = CallerAccess::new(&state, &user, history, &present);
        let result =
            answer(Past { history, present: &present, kinds: &kinds, now, access: &access });
        // The work goes on if the client cancels, so the work holds the permit.
        drop(permit);
        result
    });
    answered.await.map_err(|error| Status::unavailable(error.0))?
}
