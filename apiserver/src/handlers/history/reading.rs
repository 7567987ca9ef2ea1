//! Runs a function of the debugger for a request.
use crate::authorization::history::{self, CallerAccess};
use crate::request::resource::ResourceRequest;
use crate::state::consistency;
use api::authorization::AuthorizationAttributes;
use api::status::Status;
use debugger::past::Past;

/// Calls `answer` on a blocking thread, with the newest view and the caller's rights.
///
/// # Errors
/// 403 if the caller may not read the past of the request's namespace, 503 without a quorum, or the
/// error of `answer`.
pub async fn with_past<T: Send + 'static>(
    request: &ResourceRequest,
    answer: impl FnOnce(Past<'_>) -> Result<T, Status> + Send + 'static,
) -> Result<T, Status> {
    let namespace = &request.target.namespace;
    let attributes = AuthorizationAttributes { namespace, ..AuthorizationAttributes::default() };
    history::authorize(&request.state, &request.user, &attributes).await?;

    let present = consistency::newest(&request.state).await?;
    let access = CallerAccess::new(request, present.clone());
    let member = request.state.member();
    let (kinds, now) = (request.state.kinds(&present), member.now());
    let answered = member.read_history(move |history| {
        answer(Past { history, present: &present, kinds: &kinds, now, access: &access })
    });
    answered.await.map_err(|error| Status::unavailable(error.0))?
}
