//! Runs a function of the debugger for a request.
//!
//! A member computes two answers at a time, and one for each user. The service accounts of a
//! namespace count as one user.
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
use store::view::View;

/// Calls `answer` on a blocking thread, with the caller's rights. Under `/asof/` the history ends
/// at the request's moment, which counts as now.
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
    read(&request.state, &request.user, request.past.clone(), answer).await
}

/// As `with_past`, for a request that names no resource.
///
/// # Errors
/// As `with_past`.
pub async fn with_past_of<T: Send + 'static>(
    state: &Arc<ServerState>,
    user: &UserInfo,
    namespace: &str,
    answer: impl FnOnce(Past<'_>) -> Result<T, Status> + Send + 'static,
) -> Result<T, Status> {
    let attributes = AuthorizationAttributes { namespace, ..AuthorizationAttributes::default() };
    history::authorize(state, user, &attributes).await?;
    read(state, user, None, answer).await
}

/// Returns the revision of the moment that `target` names, which may be a mark that `user` may
/// read. `end` is the whole view of a request under `/asof/`.
///
/// # Errors
/// As `moment::resolve`.
pub async fn resolve_name(
    state: &Arc<ServerState>,
    user: &UserInfo,
    target: &RequestInfo,
    end: Option<Arc<View>>,
) -> Result<Revision, Status> {
    let namespace = target.namespace.clone();
    let name = target.name.clone();
    read(state, user, end, move |past| moment::resolve(past, &namespace, &name)).await
}

async fn read<T: Send + 'static>(
    state: &Arc<ServerState>,
    user: &UserInfo,
    end: Option<Arc<View>>,
    answer: impl FnOnce(Past<'_>) -> Result<T, Status> + Send + 'static,
) -> Result<T, Status> {
    // The member has few threads for the past, and serves them in order of arrival.
    let queue = state.debugger_queue(Holder::of(Some(user), None));
    let permit = queue.acquire_owned().await.expect("the semaphore is never closed");

    let member = state.member();
    let newest = member.view();
    let now = end.as_ref().map_or_else(|| member.now(), |end| end.time());
    let present = end.unwrap_or_else(|| newest.clone());
    let kinds = state.kinds(&present);
    let state = state.clone();
    let user = user.clone();
    let answered = member.read_history(move |history| {
        // Today's rights and namespaces decide, also under `/asof/`.
        let access = CallerAccess::new(&state, &user, history, &newest);
        let result =
            answer(Past { history, present: &present, kinds: &kinds, now, access: &access });
        // The work goes on if the client cancels, so the work holds the permit.
        drop(permit);
        result
    });
    answered.await.map_err(|error| Status::unavailable(error.0))?
}
