//! Passes an authorized request to an aggregated API server (Kubernetes' `handler_proxy.go`).
//!
//! The request no longer counts as in flight. Each server has limits of its own, so one that hangs
//! delays only its own clients.
use crate::authentication::front_proxy;
use crate::discovery::routes::RemoteApi;
use crate::extension::client::{ExtensionRequest, ExtensionResponse, ResponseBody};
use crate::http::forwarding;
use crate::http::request::{Content, Request, Response, fail_when};
use crate::limits::holder::Holder;
use crate::request::context::{AUDIT_ID, RequestContext};
use crate::request::info::{self, RequestInfo};
use crate::state::ServerState;
use api::status::{Reason, Status};
use api::user::UserInfo;
use futures::{FutureExt as _, StreamExt as _, TryStreamExt as _};
use hyper::header::{CONTENT_LENGTH, EXPECT, HeaderValue, LOCATION, UPGRADE};
use hyper::{Method, StatusCode};
use rt::fair::Slot;
use std::sync::Arc;
use std::time::Duration;

/// A request whose body has been read.
pub(crate) struct Forwarded<'a> {
    pub http: Request,
    pub user: &'a UserInfo,
    pub context: &'a RequestContext,
    /// The time for the response, or only for its head if the request is long-running.
    pub limit: Duration,
}

/// Checks that a path is safe to forward.
///
/// # Errors
/// 400 if the server could read the path as another one than that which was authorized.
pub(crate) fn check_path(path: &str, target: Option<&RequestInfo>) -> Result<(), Status> {
    let invalid = || Status::bad_request(format!("a segment of the path {path:?} is not valid"));
    let decoded = info::unescape(path, false).ok_or_else(invalid)?;
    let has_dots = decoded.split('/').any(|segment| matches!(segment, "." | ".."));
    let has_slash =
        target.is_some_and(|RequestInfo { namespace, resource, name, subresource, .. }| {
            [namespace, resource, name, subresource].iter().any(|segment| segment.contains('/'))
        });
    if has_dots || has_slash {
        return Err(invalid());
    }
    Ok(())
}

/// Sends a request to an aggregated API server, and returns its response.
///
/// # Errors
/// 429 at the server's limit, 502 for a redirect, 503 if the server is unavailable or cannot be
/// reached, 504 if it is slow.
pub(crate) async fn forward(
    state: &Arc<ServerState>,
    api: &RemoteApi,
    Forwarded { http, user, context, limit }: Forwarded<'_>,
) -> Result<Response, Status> {
    api.check_available()?;
    let upgrades = http.headers.contains_key(UPGRADE);
    let is_stream = upgrades || context.long_running();
    let watches = is_watch(&http, context);
    let slots = if watches {
        &api.shared.watches
    } else if is_stream {
        &api.shared.streams
    } else {
        &api.shared.requests
    };
    let slot = slots.acquire_busy(context.holder()).ok_or_else(|| {
        let message = format!("APIService {} has too many open requests", api.name);
        let mut status = Status::new(429, Reason::TooManyRequests, message);
        status.retry_after_seconds = 1;
        status
    })?;

    let deadline = rt::now().after(limit);
    let sending = state.config.extensions.send(&api.server, request(http, user, context)?);
    let response = slot.run(rt::timeout(limit, sending)).await.flatten().ok_or_else(|| {
        let message = format!("Timeout: the server of APIService {} did not answer", api.name);
        Status::new(504, Reason::Timeout, message)
    })?;
    let ExtensionResponse { code, mut headers, body } =
        response.map_err(|error| api.failure(&error))?;
    if code.is_redirection() && headers.contains_key(LOCATION) {
        let message = "the backend attempted to redirect this request, which is not permitted";
        return Err(Status::new(
            502,
            Reason::InternalError,
            format!("APIService {}: {message}", api.name),
        ));
    }

    headers.remove(AUDIT_ID);
    let ended = end(state.clone(), slot, (!is_stream).then_some(deadline));
    let content = match body {
        ResponseBody::Chunks(chunks) if code != StatusCode::SWITCHING_PROTOCOLS => {
            forwarding::clean_response(&mut headers);
            let chunks = chunks.map_err(std::io::Error::other).boxed();
            if watches {
                // A member with a stale view no longer knows which server has this API.
                let member = state.member().clone();
                let stale = async move {
                    member.stale().await;
                };
                let chunks = fail_when(chunks, stale, "this member has lost its majority");
                // A server may end a watch at any time, and the client resumes it.
                Content::Relayed(chunks.take_until(ended).boxed())
            } else {
                Content::Relayed(fail_when(chunks, ended, "the response was interrupted"))
            }
        }
        ResponseBody::Upgraded(server) if upgrades => Content::Upgrade(Box::new(|client| {
            rt::race(ended, forwarding::relay_upgraded(client, server)).boxed()
        })),
        _ => return Err(api.failure(&"the server switched protocols without a request")),
    };
    Ok(Response { code, headers, content })
}

fn request(
    http: Request,
    user: &UserInfo,
    context: &RequestContext,
) -> Result<ExtensionRequest, Status> {
    let mut headers = forwarding::request_headers(&http, http.uri.path());
    for name in [CONTENT_LENGTH, EXPECT, AUDIT_ID] {
        headers.remove(name);
    }
    front_proxy::add(&mut headers, user)?;
    if let Ok(id) = HeaderValue::from_str(&context.audit_id) {
        headers.insert(AUDIT_ID, id);
    }
    Ok(ExtensionRequest {
        is_watch: is_watch(&http, context),
        repeatable: matches!(http.method, Method::GET | Method::HEAD),
        method: http.method,
        path: without_semicolons(context.uri()),
        headers,
        body: http.body,
    })
}

fn is_watch(http: &Request, context: &RequestContext) -> bool {
    context.verb == "watch" && !http.headers.contains_key(UPGRADE)
}

/// Go ignores a query parameter with a semicolon, such as the selector that was authorized.
fn without_semicolons(uri: &str) -> String {
    match uri.split_once('?') {
        Some((path, query)) => format!("{path}?{}", query.replace(';', "%3B")),
        None => uri.into(),
    }
}

/// Keeps the slot until the response must end.
async fn end(state: Arc<ServerState>, slot: Slot<Holder>, deadline: Option<rt::Instant>) {
    match deadline {
        Some(deadline) => rt::race(rt::sleep_until(deadline), slot.evicted()).await,
        None => rt::race(state.stopped(), slot.evicted()).await,
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn the_server_reads_the_query_that_was_authorized() {
        let uri = super::without_semicolons("/a;b?fieldSelector=metadata.name=mine,;");
        assert_eq!(uri, "/a;b?fieldSelector=metadata.name=mine,%3B");
    }
}
