//! The API server's handler chain (Kubernetes' `DefaultBuildHandlerChain`), independent of sockets.
//!
//! A request for a resource passes these steps, in the order of this file:
//!
//! 1. `handle_on`: the tracing span and panic recovery; on the way back indentation, metrics,
//!    flow control headers and the audit event.
//! 2. `serve_once`: parsing of path and query, the confirmation of the member's view,
//!    authentication and impersonation.
//! 3. `serve_resource`: the choice of the handler (`request::handler`), timeout.
//! 4. `filter`: audit, the member's health, authorization, priority and fairness; then the past
//!    view, the body if the handler uses it, and the kind.
//! 5. `handlers::dispatch`: the authorized handler, for large objects on a worker thread.
//!
//! `serve_aggregated` replaces steps 3 to 5 if an APIService names another server. The console's
//! files pass none of the steps.
//!
//! The order keeps these rules true:
//!
//! - The view is confirmed before authentication, because tokens and roles are read from it.
//! - A request is authorized for the handler that then runs, which `Permit` carries.
//! - A body is read, and a past view is rebuilt, only for an authorized request. So a client
//!   without rights cannot make the server do this expensive work.
//! - Errors and panics return through `handle_on` too, so they are counted and audited.
use crate::authentication::agent::Agent;
use crate::authentication::cluster_keys::ClusterKeys;
use crate::authorization::permit::Permit;
use crate::authorization::{self, history};
use crate::discovery::routes::RemoteApi;
use crate::encoding::large_response::{self, Preferences};
use crate::encoding::pretty;
use crate::filters::confirmation::{self, RequestHead};
use crate::filters::{impersonation, timeout};
use crate::flow_control::seat::Seat;
use crate::handlers::dispatch::dispatch;
use crate::handlers::forward::{self, Forwarded};
use crate::handlers::history::reading::resolve_name;
use crate::handlers::large_request;
use crate::handlers::non_resource::{self, NonResourceRequest};
use crate::http::request::{BodyFuture, Content, PendingBody, Request, Response};
use crate::http::{console, unsent};
use crate::limits::holder::Holder;
use crate::limits::{PIECE_BYTES, PLAIN_BYTES_MAX, REQUEST_MAX};
use crate::request::context::{AUDIT_ID, RequestContext};
use crate::request::handler::Handler;
use crate::request::info::{self, RequestInfo, Route};
use crate::request::options::{Parameters, ResourceVersionMatch, list_options};
use crate::request::unconfirmed_write::FirstCommand;
use crate::request::{attributes, public_paths};
use crate::resource::{ResourceRequest, no_resource, not_allowed, object, resolve};
use crate::state::consistency;
use crate::state::scopes;
use crate::state::{ServerConfig, ServerState};
use crate::write::question;
use crate::{audit, authentication};
use api::admission::question::{Question, Review};
use api::as_of::AsOf;
use api::authorization::AuthorizationAttributes;
use api::kinds::apiregistration::api_service::is_builtin_group;
use api::kinds::registry::KindRegistry;
use api::status::{Reason, Status};
use api::user::UserInfo;
use futures::FutureExt;
use futures::future::{BoxFuture, ready};
use hyper::Method;
use hyper::header::ACCEPT;
use model::command::Write;
use model::limits::REQUEST_BYTES_MAX;
use rt::fair::Slot;
use std::panic::AssertUnwindSafe;
use std::pin::pin;
use std::sync::Arc;
use store::view::View;
use tracing::Instrument as _;

/// A handle to the API server. Clones share their state.
///
/// The server needs no socket. The HTTPS listener passes requests to it, and so can any code in the
/// same process:
///
/// ```
/// use api::user::{MASTERS, UserInfo};
/// use apiserver::http::request::Request;
/// use apiserver::server::ApiServer;
/// use apiserver::state::ServerConfig;
///
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() {
/// let server = ApiServer::new(ServerConfig::new(consensus::Member::standalone()));
/// apiserver::bootstrap::bootstrap(&server, 6443).await.expect("a cluster is founded");
///
/// let request = Request {
///     method: hyper::Method::GET,
///     uri: hyper::Uri::from_static("/api/v1/namespaces/default"),
///     headers: Default::default(),
///     body: Default::default(),
///     // Over HTTPS, the client's certificate names this user.
///     user: Some(UserInfo::new("alice", &[MASTERS])),
///     from: None,
/// };
/// assert_eq!(server.handle(request.clone()).await.code.as_u16(), 200);
///
/// let anonymous = Request { user: None, ..request };
/// assert_eq!(server.handle(anonymous).await.code.as_u16(), 401);
/// # }
/// ```
#[derive(Clone)]
pub struct ApiServer {
    state: Arc<ServerState>,
}

impl ApiServer {
    #[must_use]
    pub fn new(config: ServerConfig) -> Self {
        Self { state: Arc::new(ServerState::new(config)) }
    }

    /// Serves a request. Errors are returned as Status responses.
    pub async fn handle(&self, mut request: Request) -> Response {
        let body = std::mem::take(&mut request.body);
        self.handle_with(request, ready(Ok(body)).boxed()).await
    }

    /// As `handle`, but reads `body` only after the request is authorized and has a seat.
    pub fn handle_with<'a>(
        &'a self,
        request: Request,
        body: BodyFuture<'a>,
    ) -> BoxFuture<'a, Response> {
        self.handle_on(None, request, PendingBody::in_process(body))
    }

    /// Serves a request, and does what every response needs, whether it is a success, an error or a
    /// panic. If the request authenticates, `connection` then counts for its user. A request from
    /// this process has no connection.
    pub(crate) fn handle_on<'a>(
        &'a self,
        connection: Option<&'a Slot<Holder>>,
        request: Request,
        body: PendingBody<'a>,
    ) -> BoxFuture<'a, Response> {
        // Anyone may load the console's files, so they pass no filter.
        if let Some(response) = serve_console(&self.state, &request) {
            return ready(response).boxed();
        }
        Box::pin(async move {
            // 1. Run the chain. It consumes the request, so what the response needs is read first.
            let state = &self.state;
            let mut context = RequestContext::new(&request);
            let accept = request.headers.get(ACCEPT).cloned();
            let accept = accept.as_ref().and_then(|value| value.to_str().ok());
            let mut preferences = Preferences::of(&request);
            let has_console =
                state.config.console.is_some() && !console::is_through_proxy(&request);
            let span = context.span.clone();
            let serving = serve(state, &mut context, connection, request, body).instrument(span);
            // A panic must not abort the other requests on the connection.
            let result = AssertUnwindSafe(serving).catch_unwind().await;
            // Watches, streams, fixed documents and the responses of other servers are never
            // indented, but this server's errors about them may be.
            preferences.indent =
                preferences.indent && (matches!(result, Ok(Err(_))) || can_indent(&context));
            let mut response = match result {
                Ok(Ok(response)) => response,
                Ok(Err(status)) => object::respond_error(accept, status),
                Err(_) => {
                    tracing::error!(
                        path = context.uri(),
                        "the request handler panicked; responding with 500"
                    );
                    audit::record_panic(state, &context);
                    Status::internal("the request handler panicked; see the server's log").into()
                }
            };

            // 2. Restrict the response. A node's watch or stream ends when its certificate no
            //    longer counts. A page from a pod must not be able to read the console's token.
            if let Some(agent) = context.user.as_ref().and_then(Agent::of)
                && context.long_running()
            {
                response = agent.limit(state.member().clone(), response);
            }
            if has_console && is_from_other_server(&context) {
                console::isolate(&mut response.headers);
            }

            // 3. Indent a small response now. A large one is indented and compressed while it is
            //    sent, in turns with others, so that it does not occupy a thread. A `delegated`
            //    response, which comes from an aggregated API server, is passed on as it is.
            let is_large = connection.is_some()
                && large_response::applies(&response)
                && !context.long_running()
                && !context.delegated;
            let pace = is_large.then(|| state.turns.pace(context.flow_holder()));
            if preferences.indent && !is_large {
                response = pretty::indent(response);
            }

            // 4. Count the request, add the common headers, and write the audit event.
            let code = response.code.as_u16();
            tracing::debug!(parent: &context.span, code, "request served");
            state.metrics.count_request(&context, code, rt::now().since(context.began));
            // Drop the series of deleted kinds and webhooks, so that they do not pile up.
            if state.metrics.has_many_new_series() {
                crate::handlers::metrics_page::forget_deleted(state);
            }
            let response = response.with(AUDIT_ID, &context.audit_id);
            let response = match context.admission.take_warnings() {
                warnings if warnings.is_empty() => response,
                warnings => response.warn(&warnings),
            };
            let response = state.flows.add_headers(state.member(), &context, response);
            let mut response = audit::record_response(state, context, response);

            // 5. Charge the unsent bytes to the connection, so that a client that does not read
            //    cannot hold unlimited memory.
            if let Some(connection) = connection {
                response = unsent::charge(response, connection, state.config.buffered_bytes_max);
            }
            match pace {
                Some(pace) => large_response::send(response, preferences, pace),
                None => response,
            }
        })
    }

    /// Runs the authorizers on `view`, for callers outside of a request.
    #[must_use]
    pub fn is_authorized(
        &self,
        view: &View,
        user: &UserInfo,
        attributes: &AuthorizationAttributes<'_>,
    ) -> bool {
        authorization::authorize_at(&self.state, view, user, attributes).is_ok()
    }

    /// Passes the write of a controller through the admission webhooks and policies of `view`.
    ///
    /// # Errors
    /// The refusal that a client would receive. It names the webhook or policy.
    pub async fn review(&self, view: &View, question: &Question) -> Result<Review, Status> {
        question::review(&self.state, view, question).await
    }

    /// Like `review`, for a write that is part of no decision. Returns the write to submit. Only a
    /// create is reviewed.
    ///
    /// # Errors
    /// As `review`.
    pub async fn admit_create(
        &self,
        view: &View,
        user: UserInfo,
        write: Write,
    ) -> Result<Write, Status> {
        question::admit_create(&self.state, view, user, write).await
    }

    /// The kinds that the server serves at present.
    #[must_use]
    pub fn kinds(&self) -> Arc<KindRegistry> {
        self.state.kinds(&self.state.member().view())
    }

    /// Replaces what the server has from the cluster's CA.
    pub fn set_keys(&self, keys: ClusterKeys) {
        self.state.set_keys(keys);
    }

    /// Ends all watches and other long-running requests.
    pub fn end_streams(&self) {
        self.state.end_streams();
    }

    pub(crate) fn state(&self) -> &Arc<ServerState> {
        &self.state
    }
}

/// An authenticated request whose body has not been read.
struct ParsedRequest<'a> {
    http: Request,
    /// The user whose permissions apply, after impersonation.
    user: UserInfo,
    /// The path without the `/asof/<moment>` prefix.
    path: &'a str,
    query: Parameters,
    as_of: Option<AsOf>,
}

/// Returns `None` if the request is not for the console. A large file takes turns with other large
/// responses, because anyone may ask for it.
fn serve_console(state: &ServerState, request: &Request) -> Option<Response> {
    let response = console::serve(state.config.console?, request)?;
    if !matches!(&response.content, Content::Whole(bytes) if bytes.len() > PIECE_BYTES) {
        return Some(response);
    }
    let pace = state.turns.pace(Holder::of(None, request.from));
    Some(large_response::send(response, Preferences { indent: false, gzip: false }, pace))
}

/// Serves a request. A write that was cancelled by a change of the leader is served again from the
/// start, because the new leader may have revoked the client's rights.
async fn serve(
    state: &Arc<ServerState>,
    context: &mut RequestContext,
    connection: Option<&Slot<Holder>>,
    http: Request,
    body: PendingBody<'_>,
) -> Result<Response, Status> {
    let copy = (http.method != Method::GET).then(|| http.clone());
    let answer = serve_once(state, context, connection, http, body).await;
    let first_command = context.unconfirmed.as_ref().and_then(|write| write.first_command());
    let (Some(http), Some(FirstCommand::Cancelled)) = (copy, first_command) else { return answer };

    // The request has submitted a command, so its body has been read.
    let body = PendingBody::in_process(ready(Ok(context.body.clone())).boxed());
    context.restart();
    serve_once(state, context, connection, http, body).await
}

/// Leads a request once through the chain, between the two halves of its confirmation.
///
/// Even a 401 or a 404 rests on the member's view, which may be old. So the confirmation begins
/// before authentication, and ends after the handler.
async fn serve_once(
    state: &Arc<ServerState>,
    context: &mut RequestContext,
    connection: Option<&Slot<Holder>>,
    http: Request,
    body: PendingBody<'_>,
) -> Result<Response, Status> {
    let full_path = http.uri.path().to_owned();
    let (as_of, path) = info::split_as_of(&full_path)?;

    // Path and query decide how new the view must be, so they are parsed first. Their errors are
    // reported only to a client that has authenticated.
    let route = info::parse(path);
    let query = Parameters::parse(http.uri.query());

    let head = route.as_ref().zip(query.as_ref().ok()).map(|(route, query)| {
        let is_forwarded = remote_api(state, route).is_some();
        RequestHead { http: &http, path, as_of: as_of.as_ref(), route, query, is_forwarded }
    });
    let confirmation = match confirmation::begin(state, head).await {
        Ok(confirmation) => confirmation,
        Err(status) => {
            // The audit log can still name the holder of a certificate.
            context.user = http.user;
            return Err(status);
        }
    };
    context.unconfirmed = confirmation.unconfirmed_write();

    // Inside this block, `?` ends only the block, so an error is confirmed like any other answer.
    let answer = async {
        let user = identify(state, context, connection, &http, path).await?;
        if let Some(response) = impersonation::reject_without_user(&http) {
            return Ok(response);
        }
        let route = route.ok_or_else(|| no_path(path))?;
        let request = ParsedRequest { http, user, path, query: query?, as_of };
        serve_route(state, context, request, route, body).await
    }
    .await;
    confirmation.finish(state, answer).await
}

/// Authenticates the client, and returns the user whose permissions apply.
async fn identify(
    state: &Arc<ServerState>,
    context: &mut RequestContext,
    connection: Option<&Slot<Holder>>,
    http: &Request,
    path: &str,
) -> Result<UserInfo, Status> {
    let authenticated =
        context.user.insert(authentication::authenticate(&state.authenticators, http, path).await?);
    if let Some(agent) = Agent::of(authenticated) {
        Box::pin(agent.check(state.member())).await?;
    }
    // All pods of a node share its address, so a connection never returns to that holder.
    if let Some(connection) = connection
        && let holder @ (Holder::User(_) | Holder::Namespace(_)) =
            Holder::of(Some(authenticated), http.from)
    {
        connection.reassign(holder);
    }
    context.impersonated = impersonation::impersonated_user(state, authenticated, http).await?;
    let user = context.impersonated.as_ref().unwrap_or(authenticated).clone();
    context.span.record("user", &*user.name);
    Ok(user)
}

fn no_path(path: &str) -> Status {
    Status::new(404, Reason::NotFound, format!("no such path: {path}"))
}

/// Chooses the chain for an aggregated API server, for a resource or for another URL.
async fn serve_route(
    state: &Arc<ServerState>,
    context: &mut RequestContext,
    request: ParsedRequest<'_>,
    route: Route,
    body: PendingBody<'_>,
) -> Result<Response, Status> {
    if request.as_of.is_some() {
        history::check_read_only(&request.http.method, &route)?;
    }
    if let Some(api) = remote_api(state, &route) {
        return Box::pin(serve_aggregated(state, context, request, route, api, body)).await;
    }
    match route {
        Route::Resource(target) if !target.is_local_path() => Err(no_path(request.path)),
        Route::Resource(target) => {
            serve_resource(state, context, request, Arc::new(target), body).await
        }
        // Each request allocates the size of its largest branch, so rare ones are boxed.
        route => Box::pin(serve_non_resource(state, context, request, route, body)).await,
    }
}

/// Chooses the handler, and runs the filters and the handler under the request's timeout.
async fn serve_resource(
    state: &Arc<ServerState>,
    context: &mut RequestContext,
    request: ParsedRequest<'_>,
    target: Arc<RequestInfo>,
    body: PendingBody<'_>,
) -> Result<Response, Status> {
    let handler = Handler::of(&request.http.method, &target, &request.query);
    context.choose(handler, target.clone());
    let limit = if context.long_running() { REQUEST_MAX } else { timeout::of(&request.query)? };
    if history::is_moment(&target) {
        return timeout::within(limit, Box::pin(serve_moment(state, context, &request, &target)))
            .await;
    }
    if context.long_running() {
        // For watches and streams, the timeout ends before the handler starts.
        let (mut request, permit) =
            timeout::within(limit, pin!(filter(state, context, request, handler, target, body)))
                .await?;

        // A stream gives up its seat here. A watch keeps it while it selects its first objects.
        if handler != Handler::Watch {
            request.seat = Arc::default();
        }
        return dispatch(request, permit).await;
    }
    let serving = async {
        let (request, permit) = filter(state, context, request, handler, target, body).await?;
        match large_request::decoded_bytes(&request, handler) {
            Some(bytes) => Box::pin(large_request::serve(request, permit, bytes)).await,
            None => dispatch(request, permit).await,
        }
    };
    timeout::within(limit, pin!(serving)).await
}

/// Turns an authenticated request into the input of its handler, with the permit to run it.
///
/// The expensive steps, rebuilding a past view and reading the body, come after authorization and
/// after the wait for a seat. So a client without rights cannot cause them, and priority and
/// fairness limits how many run at once.
///
/// `target` has the parts of the URL, and `as_of` is the moment that a path under `/asof/` names.
async fn filter(
    state: &Arc<ServerState>,
    context: &mut RequestContext,
    request: ParsedRequest<'_>,
    handler: Handler,
    target: Arc<RequestInfo>,
    body: PendingBody<'_>,
) -> Result<(ResourceRequest, Permit), Status> {
    let ParsedRequest { mut http, user, path, query, as_of } = request;
    audit::request_received(state, context);
    // An unhealthy member does not even serve stale reads: its state may be wrong, or may never
    // advance.
    if let Some(reason) = state.member().unhealthy_reason() {
        return Err(Status::unavailable(reason));
    }

    // This is noted early, so that the metrics of a refused request also name its kind.
    let early_kind = resolve::kind_in(state, &state.member().view(), &target);
    context.kind_served = early_kind.as_ref().is_some_and(|kind| is_served(kind, &target));

    // 1. Authorize the handler. Reading the past needs a further permission.
    let fields = attributes::required_fields(query.get("fieldSelector"));
    let permit = Permit::obtain(state, &user, handler, &target, &query, &fields).await?;
    context.rule = Some(permit.rule());
    let attributes = attributes::of(&target, context.verb, &fields);
    // Reviews use the current permissions even under `/asof/`, so they need no past view.
    let reads_history = as_of.is_some() && !history::is_review(&http.method, &target);
    if reads_history {
        history::authorize(state, &user, &attributes).await?;
    }

    // 2. Wait for a seat, and then do the expensive steps.
    let seat = take_seat(state, context, path, &query, reads_history).await?;

    let past = match &as_of {
        Some(moment) if reads_history => {
            Some(Box::pin(history::view_at(state, moment, &target, &user, &attributes)).await?)
        }
        Some(_) => Some(state.member().view()),
        None => None,
    };
    if handler.uses_body() {
        let bytes_max = body_bytes_max(handler, &http.method, &target);
        http.body = seat.receive(body.read(bytes_max)).await?;
        context.body = http.body.clone();
    }

    // 3. Find the kind, which under `/asof/` is that of the past view. The possible formats and
    //    paths depend on it.
    let kind = match early_kind {
        // Only a custom kind can have changed while the request waited.
        Some(kind) if past.is_none() && !kind.custom() => kind,
        _ => resolve::kind(state, &target, past.as_deref()).await?,
    };
    context.kind_served = is_served(&kind, &target);
    let format = resolve::response_format(&http, &query, &kind, &target, context.verb)?;
    resolve::check_path(&kind, &target, context.verb)?;

    let origin = context.origin();
    let holder = context.holder();
    let state = state.clone();
    let request = ResourceRequest {
        state,
        http,
        user,
        holder,
        seat: Arc::new(seat),
        target,
        kind,
        query,
        format,
        past,
        origin,
        draft: None,
    };
    Ok((request, permit))
}

/// The limit that applies while a body is read. Every user may send reviews, so their smaller limit
/// must not wait until the body is complete.
fn body_bytes_max(handler: Handler, method: &Method, target: &RequestInfo) -> usize {
    let is_plain = matches!(
        handler,
        Handler::UpdateScale
            | Handler::Bind
            | Handler::Evict
            | Handler::IssueToken
            | Handler::Delete
            | Handler::DeleteCollection
    );
    if is_plain || history::is_review(method, target) { PLAIN_BYTES_MAX } else { REQUEST_BYTES_MAX }
}

fn is_served(kind: &api::kind::Kind, target: &RequestInfo) -> bool {
    target.subresource.is_empty() || kind.subresource(&target.subresource).is_some()
}

/// Waits for the request's seats. A stream needs one only if it rebuilds a past view.
async fn take_seat(
    state: &ServerState,
    context: &mut RequestContext,
    path: &str,
    query: &Parameters,
    reads_history: bool,
) -> Result<Seat, Status> {
    let is_stream = context.long_running() && context.verb != "watch";
    // Health checks are exempt, so that an overloaded server is not reported as dead.
    let is_exempt = (is_stream && !reads_history) || public_paths::allows_anonymous(path);
    let seat = if is_exempt {
        Seat::default()
    } else {
        let objects = listed_objects(state, context, query).unwrap_or(1);
        let demand = state.flows.demand(state.member(), context, objects);
        let began = rt::now();
        let seat = Seat::take(demand, timeout::of(query).unwrap_or(REQUEST_MAX) / 4).await;
        context.queued += rt::now().since(began);
        seat?
    };
    // Wait on the seat, so that the seats also bound the requests that wait for the audit log.
    audit::wait_for_sink(state, context).await;
    Ok(seat)
}

/// How many objects a list may read; `None` for other requests.
fn listed_objects(
    state: &ServerState,
    context: &RequestContext,
    query: &Parameters,
) -> Option<usize> {
    if context.verb != "list" {
        return None;
    }
    let target = context.target.as_ref()?;
    let view = state.member().view();
    let kind = resolve::kind_in(state, &view, target)?;
    let namespace = Some(target.namespace.as_str()).filter(|namespace| !namespace.is_empty());
    let options = list_options(query, false).ok()?;
    let selects = !options.labels.is_empty() || !options.fields.is_empty();
    // A selector may examine all objects to fill one page, and `resourceVersion=0` has no pages.
    let may_read_all = selects || options.freshness == ResourceVersionMatch::Any;
    let limit = if may_read_all { None } else { options.limit };
    Some(view.count(&kind.resource, namespace).min(limit.unwrap_or(usize::MAX)))
}

/// The shorter chain of discovery, health checks and the other non-resource URLs.
async fn serve_non_resource(
    state: &Arc<ServerState>,
    context: &mut RequestContext,
    request: ParsedRequest<'_>,
    route: Route,
    body: PendingBody<'_>,
) -> Result<Response, Status> {
    let ParsedRequest { mut http, user, path, query, as_of } = request;
    // These handlers have their own time limits, but an invalid `timeout` is still rejected.
    let limit = timeout::of(&query)?;
    audit::request_received(state, context);
    let permit = non_resource::authorize(state, &user, &http.method, path).await?;
    context.rule = Some(permit.rule.clone());
    let seat = take_seat(state, context, path, &query, false).await?;
    // If the past view is forbidden or unavailable, discovery shows the current kinds. The client
    // then continues to its real request, which reports the reason.
    let past = match &as_of {
        Some(moment)
            if !public_paths::allows_anonymous(path)
                && history::allowed_in_any_namespace(state, &user) =>
        {
            let past = consistency::past(state, moment, scopes::of_discovery());
            timeout::within(limit, past).await.ok()
        }
        _ => None,
    };
    if let Some(bytes_max) = permit.body_bytes_max() {
        http.body = seat.receive(body.read(bytes_max)).await?;
        context.body = http.body.clone();
    }
    let request = NonResourceRequest { http: &http, user: &user, query: &query, seat: &seat, past };
    non_resource::serve(state, permit, route, request).await
}

/// The aggregated API server that has the path.
fn remote_api(state: &ServerState, route: &Route) -> Option<Arc<RemoteApi>> {
    match route {
        Route::Resource(RequestInfo { group, version, .. }) | Route::Version { group, version }
            if !is_builtin_group(group) =>
        {
            state.routes().get(group, version).cloned()
        }
        _ => None,
    }
}

/// Forwards a request to an aggregated API server, such as metrics-server.
///
/// The request is audited, authorized and seated in the same order as in `filter`. The other server
/// knows the kind and does its own admission, so those steps are missing here.
async fn serve_aggregated(
    state: &Arc<ServerState>,
    context: &mut RequestContext,
    request: ParsedRequest<'_>,
    route: Route,
    api: Arc<RemoteApi>,
    body: PendingBody<'_>,
) -> Result<Response, Status> {
    let ParsedRequest { mut http, user, path, query, as_of } = request;
    context.delegated = true;
    if let Route::Resource(target) = route {
        context.choose(Handler::of_aggregated(&http.method, &target, &query), Arc::new(target));
    }
    // This is the time limit for the call to the other server.
    let limit = if context.long_running() { REQUEST_MAX } else { timeout::of(&query)? };
    audit::request_received(state, context);
    if let Some(reason) = state.member().unhealthy_reason() {
        return Err(Status::unavailable(reason));
    }

    // A resource is authorized by its handler, and a discovery document by its URL.
    forward::check_path(path, context.target.as_deref())?;
    context.rule = Some(match context.handler.zip(context.target.as_ref()) {
        Some((handler, target)) => {
            let fields = attributes::required_fields(query.get("fieldSelector"));
            Permit::obtain(state, &user, handler, target, &query, &fields).await?.rule()
        }
        None => non_resource::authorize(state, &user, &http.method, path).await?.rule,
    });

    // These refusals follow authorization, so a client without the permission gets 403 instead.
    match context.handler {
        Some(Handler::NotFound(_)) => return Err(no_resource()),
        Some(Handler::NotAllowed(_)) => return Err(not_allowed()),
        _ => {}
    }
    if as_of.is_some() {
        let message = format!("the past of {} is not recorded; read it without /asof/", api.group);
        return Err(Status::bad_request(message));
    }

    // `false` says that the request rebuilds no past view.
    let seat = take_seat(state, context, path, &query, false).await?;
    // Without a handler, the request is for a discovery document.
    if context.handler.is_some_and(Handler::uses_body) {
        http.body = seat.receive(body.read(REQUEST_BYTES_MAX)).await?;
        context.body = http.body.clone();
    }

    // A slow aggregated server must not hold this server's seats. Each one has its own limit of
    // open requests.
    drop(seat);
    forward::forward(state, &api, Forwarded { http, user: &user, context, limit }).await
}

/// The chain of `moments.history.rutter.dev`, which resolves a time to a revision and is not a
/// registered kind.
async fn serve_moment(
    state: &Arc<ServerState>,
    context: &mut RequestContext,
    request: &ParsedRequest<'_>,
    target: &RequestInfo,
) -> Result<Response, Status> {
    let user = &request.user;
    audit::request_received(state, context);
    let authorized =
        authorization::authorize(state, user, &attributes::of(target, context.verb, &[])).await;
    context.rule = Some(match authorized {
        // The client may intend to read another namespace than that of its context. Each read is
        // authorized again.
        Err(_) if history::allowed_in_any_namespace(state, user) => {
            "may read the past of a namespace".into()
        }
        authorized => authorized?,
    });
    if context.handler != Some(Handler::Get) {
        return Err(not_allowed());
    }
    let _seat = take_seat(state, context, request.path, &request.query, true).await?;
    let end = match &request.as_of {
        Some(end) => Some(consistency::past(state, end, scopes::of_request(state, target)).await?),
        None => None,
    };
    let moment = match AsOf::parse(&target.name) {
        Some(moment) if end.is_none() => moment,
        _ => AsOf::Revision(resolve_name(state, user, target, end).await?.0),
    };
    history::resolve_moment(state, target, &moment).await
}

/// Whether a pod, a node or an aggregated API server may have written the response.
fn is_from_other_server(context: &RequestContext) -> bool {
    context.delegated || context.target.as_ref().is_some_and(|target| target.subresource == "proxy")
}

/// Watches, streams, fixed documents and the responses of other servers are never reformatted.
fn can_indent(context: &RequestContext) -> bool {
    let path = context.uri.path();
    !context.long_running()
        && !context.delegated
        && pretty::applies_to(info::split_as_of(path).map_or(path, |(_, path)| path))
}
