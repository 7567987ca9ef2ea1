//! What the member's own tasks share: calls to an aggregated API server, writes of conditions, and
//! waiting for changes.
use crate::authentication::front_proxy;
use crate::discovery::routes::RemoteApi;
use crate::extension::client::{CallError, ExtensionRequest};
use crate::limits::{
    AGGREGATED_CALL_TIMEOUT, AGGREGATED_DECODED_BYTES_MAX, AGGREGATED_DOCUMENT_BYTES_MAX,
    AGGREGATED_DOCUMENT_VALUES_MAX, AGGREGATED_ERROR_BYTES_MAX, AGGREGATED_PAUSE_MIN,
};
use crate::state::ServerState;
use api::kinds::conditions::{self, StatusCondition};
use api::status::{Reason, Status};
use api::user::{MASTERS, UserInfo};
use bytes::Bytes;
use hyper::header::{ACCEPT, ETAG, HeaderValue, IF_NONE_MATCH};
use hyper::{HeaderMap, Method, StatusCode};
use model::command::{Command, CommandId, Outcome};
use model::object::Object;
use model::revision::Revision;
use serde::Deserialize;
use store::watch::WatchFilter;

const AGGREGATOR: &str = "system:kube-aggregator";

pub(super) struct Reply {
    pub code: StatusCode,
    pub etag: Option<HeaderValue>,
    pub body: Bytes,
}

/// Gets a discovery or OpenAPI document, or 304 if it has the ETag `known`.
pub(super) async fn document(
    state: &ServerState,
    api: &RemoteApi,
    path: String,
    known: Option<HeaderValue>,
) -> Result<Reply, CallError> {
    let headers = HeaderMap::from_iter(known.map(|etag| (IF_NONE_MATCH, etag)));
    let request = ExtensionRequest { path, headers, ..ExtensionRequest::default() };
    let user = UserInfo::new(AGGREGATOR, &[MASTERS]);
    let sending = send(state, api, &user, request);
    let reply = rt::timeout(AGGREGATED_CALL_TIMEOUT, sending).await.ok_or(CallError::Timeout)??;
    // A decoded value takes a hundred times the bytes of the smallest encoded one.
    let is_separator = |byte: &&u8| matches!(byte, b',' | b'{' | b'[');
    if reply.body.iter().filter(is_separator).count() > AGGREGATED_DOCUMENT_VALUES_MAX {
        let limit = AGGREGATED_DOCUMENT_VALUES_MAX;
        return Err(CallError::Connection(
            format!("the document has more than {limit} values").into(),
        ));
    }
    model::json::memory::check_within(&reply.body, AGGREGATED_DECODED_BYTES_MAX)
        .map_err(CallError::TooManyValues)?;
    Ok(reply)
}

/// Sends a request as a controller's service account. `path` starts below the group version.
///
/// # Errors
/// 503 without a response, or the server's status code with the start of its message.
pub(super) async fn as_controller(
    state: &ServerState,
    api: &RemoteApi,
    controller: &str,
    method: Method,
    path: &str,
) -> Result<Bytes, Status> {
    let path = format!("{}/{path}", api.root());
    send_as(state, api, controller, ExtensionRequest { method, path, ..Default::default() }).await
}

pub(super) fn account(controller: &str) -> UserInfo {
    UserInfo::new(
        &format!("system:serviceaccount:kube-system:{controller}"),
        &["system:serviceaccounts", "system:serviceaccounts:kube-system"],
    )
}

/// As `as_controller`, for a whole request.
pub(super) async fn send_as(
    state: &ServerState,
    api: &RemoteApi,
    controller: &str,
    request: ExtensionRequest,
) -> Result<Bytes, Status> {
    #[derive(Default, Deserialize)]
    struct Failure {
        message: String,
    }

    api.check_available()?;
    let user = account(controller);
    let _permit = api.shared.own_calls.acquire().await.expect("the semaphore is never closed");
    let sending = send(state, api, &user, request);
    let reply = rt::timeout(AGGREGATED_CALL_TIMEOUT, sending).await;
    let Reply { code, body, .. } =
        reply.unwrap_or(Err(CallError::Timeout)).map_err(|error| api.failure(&error))?;
    if code.is_success() {
        return Ok(body);
    }

    // The body need not be a Status.
    let Failure { message } = serde_json::from_slice(&body).unwrap_or_default();
    let message = &message[..message.floor_char_boundary(AGGREGATED_ERROR_BYTES_MAX)];
    let message = format!("APIService {} returned {code}: {message}", api.name);
    Err(Status::new(code.as_u16(), Reason::Unspecified, message))
}

async fn send(
    state: &ServerState,
    api: &RemoteApi,
    user: &UserInfo,
    mut request: ExtensionRequest,
) -> Result<Reply, CallError> {
    front_proxy::add(&mut request.headers, user).expect("the cluster's own users have plain names");
    request.headers.entry(ACCEPT).or_insert(HeaderValue::from_static("application/json"));
    request.repeatable = true;

    let mut response = state.config.extensions.send(&api.server, request).await?;
    let share = state.extension_answers.share(api.server.address.clone());
    let body = response.body.read(AGGREGATED_DOCUMENT_BYTES_MAX, &share).await?;
    Ok(Reply { code: response.code, etag: response.headers.remove(ETAG), body })
}

/// Sets conditions of `object` if this member is the leader. Returns false if a write failed.
pub(super) async fn set_conditions(
    state: &ServerState,
    object: &Object,
    wanted: &[StatusCondition<'_>],
) -> bool {
    let Some(leader) = state.member().as_leader() else { return true };
    let mut value = object.value();
    for condition in wanted {
        conditions::put(&mut value, *condition, rt::wall(), false);
    }
    if value == object.value() {
        return true;
    }

    let Ok(write) = api::writes::update(object, &value) else { return false };
    let command = Command {
        id: CommandId(rt::unique()),
        actor: AGGREGATOR.into(),
        agent: "aggregator".into(),
        cause: Revision(0),
        read: state.member().view().revision(),
        read_index: 0,
        note: "".into(),
        writes: vec![write],
    };
    matches!(leader.submit(command).await, Ok(Outcome::Done { .. }))
}

/// An empty `namespace` or `name` selects all.
pub(super) fn filter(resource: &str, namespace: &str, name: &str) -> WatchFilter {
    let unless_empty = |text: &str| (!text.is_empty()).then(|| text.into());
    WatchFilter {
        resource: Some(resource.into()),
        namespace: unless_empty(namespace),
        name: unless_empty(name),
        field: None,
    }
}

/// Waits for a change after `revision` that one of the filters selects. It may return early.
pub(super) async fn changed(
    state: &ServerState,
    revision: Revision,
    filters: impl IntoIterator<Item = WatchFilter>,
) {
    let next = |filter| {
        Box::pin(async move {
            if let Ok(mut watch) = state.member().watch(filter, revision) {
                // An error counts as a change, after the pause below.
                while let Ok(batch) = watch.next().await {
                    if !batch.events.is_empty() {
                        return;
                    }
                }
            }
            // The watch has fallen behind the log. The caller reads the newest view.
            rt::sleep(AGGREGATED_PAUSE_MIN).await;
        })
    };
    futures::future::select_all(filters.into_iter().map(next).collect::<Vec<_>>()).await;
}
