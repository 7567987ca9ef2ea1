//! The server without sockets: a request in, a response out. It finds who asks, what for, and the verb that does it.
use crate::audit;
use crate::authorization::attributes::{self, demanded};
use crate::authorization::history;
use crate::authorization::{self, authorize};
use crate::encoding::negotiation::{Offer, ResponseFormat, form, routed};
use crate::encoding::{object, pretty};
use crate::filters::max_in_flight::InFlightGuard;
use crate::filters::{impersonation, timeout};
use crate::handlers::non_resource;
use crate::handlers::{binding, eviction, reviews, scale, token};
use crate::http::request::{Arriving, Request, Response};
use crate::limits::REQUEST_MAX;
use crate::read::consistency;
use crate::read::{get, list, watch};
use crate::request::context::{AUDIT_ID, RequestContext};
use crate::request::info::{self, RequestInfo, Route};
use crate::request::options::{Parameters, list_options};
use crate::request::resource::{ResourceRequest, no_resource, not_allowed};
use crate::state::{ServerConfig, ServerState};
use crate::write;
use crate::write::delete_collection;
use crate::{authentication, streams};
use api::as_of::Moment;
use api::authorization::AuthorizationAttributes;
use api::kind::Kind;
use api::status::Status;
use api::user::UserInfo;
use futures::FutureExt;
use futures::future::{BoxFuture, ready};
use hyper::Method;
use hyper::header::ACCEPT;
use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use store::view::View;

/// The API server. Cloning it clones the handle.
#[derive(Clone)]
pub struct ApiServer {
    room: Arc<ServerState>,
}

impl ApiServer {
    #[must_use]
    pub fn new(parts: ServerConfig) -> Self {
        Self { room: Arc::new(ServerState::new(parts)) }
    }

    /// Answers a request. An error is a response too.
    pub async fn handle(&self, mut request: Request) -> Response {
        let body = std::mem::take(&mut request.body);
        self.handle_with(request, ready(Ok(body)).boxed()).await
    }

    /// As `handle`, for a body that has not come yet. It is not waited for if the request is refused.
    pub fn handle_with<'a>(&'a self, request: Request, body: Arriving<'a>) -> BoxFuture<'a, Response> {
        Box::pin(async move {
            let mut trail = RequestContext::new(&request);
            let accept = request.headers.get(ACCEPT).cloned();
            let accept = accept.as_ref().and_then(|value| value.to_str().ok());
            let people = pretty::wanted(&request);
            // A defect of one request must not take the connection's other requests with it.
            let answered = AssertUnwindSafe(self.answer(request, body, &mut trail)).catch_unwind().await;
            let response = match answered {
                Ok(Ok(response)) if people && written(&trail) => pretty::indented(response),
                Ok(Ok(response)) => response,
                Ok(Err(status)) if people => pretty::indented(object::refused(accept, status)),
                Ok(Err(status)) => object::refused(accept, status),
                Err(_) => {
                    tracing::error!(path = trail.uri(), "a request panicked");
                    audit::panicked(&self.room, &trail);
                    Status::internal("the request handler panicked; see the server's log").into()
                }
            };
            self.room.metrics.answered(&trail, response.code.as_u16(), rt::now().since(trail.began));
            let response = response.with(AUDIT_ID, &trail.audit_id.clone());
            let response = self.room.flows.told(&self.room.member().view(), &trail, response);
            audit::answered(&self.room, trail, response)
        })
    }

    /// Whether `user` may do it, as far as `view` says: for who decides by permissions and is no request.
    #[must_use]
    pub fn may(&self, view: &View, user: &UserInfo, attempt: &AuthorizationAttributes<'_>) -> bool {
        authorization::authorize_at(&self.room, view, user, attempt).is_ok()
    }

    /// What this server has at hand.
    pub(crate) fn room(&self) -> &Arc<ServerState> {
        &self.room
    }

    /// Ends watches and other streams that would not end by themselves.
    pub fn end_streams(&self) {
        self.room.end_streams();
    }

    /// Answers a request whose `body` is read only once it is authorized and has its place.
    async fn answer(
        &self,
        request: Request,
        body: Arriving<'_>,
        trail: &mut RequestContext,
    ) -> Result<Response, Status> {
        let full = request.uri.path().to_owned();
        let (moment, path) = info::as_of(&full).map_err(|text| info::no_moment(&text))?;
        let user = self.user(&request, path, trail).await?;
        if let Some(told) = impersonation::nameless(&request) {
            return Ok(told);
        }
        let route = info::parse(path).ok_or_else(|| Status::new(404, "NotFound", format!("no such path: {path}")))?;
        let query = Parameters::parse(request.uri.query())?;
        let target = match route {
            Route::Resource(target) => Arc::new(target),
            other => {
                let parsed = Parsed { request, user, path, query, moment };
                return self.other(other, parsed, body, trail).await;
            }
        };
        if moment.is_some() {
            history::reads(&request, Some(&target))?;
        }
        trail.verb = verb(&request, &target, &query);
        trail.target = Some(target.clone());
        let lasting = trail.long_running();
        let most = if lasting { REQUEST_MAX } else { timeout::of(&query)? };
        let parsed = Parsed { request, user, path, query, moment };
        if history::is_moment(&target) {
            return timeout::within(most, self.moment(parsed, &target, trail)).await;
        }
        if lasting {
            // Only its beginning has a deadline, and a place if it rebuilds the past.
            let (ask, _) = timeout::within(most, self.begin(parsed, target, body, trail)).await?;
            return self.call(ask, trail).await;
        }
        let whole = async {
            let (ask, _place) = self.begin(parsed, target, body, trail).await?;
            self.call(ask, trail).await
        };
        timeout::within(most, whole).await
    }

    /// Authorizes a request for a resource and gives it a place; only then are the past rebuilt and the body read.
    async fn begin(
        &self,
        parsed: Parsed<'_>,
        target: Arc<RequestInfo>,
        body: Arriving<'_>,
        trail: &mut RequestContext,
    ) -> Result<(Ask, Option<InFlightGuard>), Status> {
        let Parsed { mut request, user, path, query, moment } = parsed;
        let room = &self.room;
        audit::received(room, trail);
        // Not even what need not be new: what an ill member holds may be wrong, or never be new again.
        room.member().unhealthy_reason().map_or(Ok(()), |why| Err(Status::unavailable(why)))?;
        trail.known = known(room, &room.member().view(), &target).is_some();
        let fields = demanded(query.get("fieldSelector"));
        let attempt = attributes::of(&target, trail.verb, &fields);
        trail.rule = Some(authorize(room, &user, &attempt).await?);
        if trail.verb == "get" && matches!(target.subresource.as_str(), "exec" | "attach" | "portforward") {
            // A WebSocket begins with GET, but what it does is no reading (Kubernetes' AuthorizePodWebsocketUpgradeCreatePermission).
            authorize(room, &user, &AuthorizationAttributes { verb: "create", ..attempt }).await?;
        }
        // Who may do what is a question about today, wherever it is asked: it needs no past.
        let rebuilt = moment.as_ref().filter(|_| !history::review(&request.method, &target));
        if rebuilt.is_some() {
            history::may(room, &user, &attempt).await?;
        }
        let place = self.enter(trail, path, &user, rebuilt.is_some()).await?;
        let past = match (rebuilt, &moment) {
            (Some(moment), _) => Some(history::at(room, moment, &user, &attempt).await?),
            (None, Some(_)) => Some(room.member().view()),
            (None, None) => None,
        };
        request.body = body.await?;
        trail.body = request.body.clone();
        let kind = match &past {
            Some(past) => known(room, past, &target).ok_or_else(no_resource)?,
            None => self.kind(&target).await?,
        };
        trail.known = true;
        Ok((Ask { request, user, target, kind, query, past }, place))
    }

    /// Answers which revision a moment is, for who may read the past.
    async fn moment(
        &self,
        parsed: Parsed<'_>,
        target: &RequestInfo,
        trail: &mut RequestContext,
    ) -> Result<Response, Status> {
        audit::received(&self.room, trail);
        let checked = authorize(&self.room, &parsed.user, &attributes::of(target, trail.verb, &[])).await;
        trail.rule = Some(match checked {
            // Clients read other namespaces than that of their context too, and there they are asked again.
            Err(_) if history::anywhere(&self.room, &parsed.user) => "may read the past of a namespace".into(),
            checked => checked?,
        });
        if trail.verb != "get" || parsed.moment.is_some() {
            return Err(not_allowed());
        }
        let _place = self.enter(trail, parsed.path, &parsed.user, true).await?;
        history::moment(&self.room, target).await
    }

    /// Answers a request for what is no resource.
    async fn other(
        &self,
        route: Route,
        parsed: Parsed<'_>,
        body: Arriving<'_>,
        trail: &mut RequestContext,
    ) -> Result<Response, Status> {
        let Parsed { mut request, user, path, query, moment } = parsed;
        if moment.is_some() {
            history::reads(&request, None)?;
        }
        // How long these take is bounded elsewhere; a wish that cannot be read is refused everywhere.
        let most = timeout::of(&query)?;
        audit::received(&self.room, trail);
        trail.rule = Some(non_resource::check(&self.room, &user, &request.method, path).await?);
        let _place = self.enter(trail, path, &user, false).await?;
        let past = match &moment {
            // Which kinds there are is told even where there is nothing to be read, so that clients come to ask and are told why.
            Some(moment) if !authorization::anonymous(path) && history::anywhere(&self.room, &user) => {
                timeout::within(most, consistency::past(&self.room, moment)).await.ok()
            }
            _ => None,
        };
        if !matches!(request.method, Method::GET | Method::HEAD) {
            request.body = body.await?;
            trail.body = request.body.clone();
        }
        let asked = non_resource::Asked { request: &request, user: &user, path, query: &query, past };
        non_resource::answer(&self.room, route, asked).await
    }

    /// Gives a request its place among those that are served. What lasts takes one only while it rebuilds the past.
    async fn enter(
        &self,
        trail: &RequestContext,
        path: &str,
        user: &UserInfo,
        past: bool,
    ) -> Result<Option<InFlightGuard>, Status> {
        // Probes are let in at any time: a crowded server is not a dead one.
        let counted = (past || !trail.long_running()) && !authorization::anonymous(path);
        let place = counted.then(|| self.room.flight.enter(trail.mutating(), user.is_administrator())).transpose()?;
        // Those that wait have their places, so that they are no more than may be in flight.
        audit::held(&self.room, trail).await;
        Ok(place)
    }

    /// Who asks, and in whose name.
    async fn user(&self, request: &Request, path: &str, trail: &mut RequestContext) -> Result<UserInfo, Status> {
        let user = trail.user.insert(authentication::who(&self.room.chain, request, path).await?);
        trail.acts_as = impersonation::impersonated_user(&self.room, user, request).await?;
        Ok(trail.acts_as.as_ref().unwrap_or(user).clone())
    }

    /// The kind at the target. One that this member does not know yet may have been defined a moment ago through another.
    async fn kind(&self, target: &RequestInfo) -> Result<Arc<Kind>, Status> {
        if let Some(kind) = known(&self.room, &self.room.member().view(), target) {
            return Ok(kind);
        }
        if self.room.member().leading().is_some() {
            return Err(no_resource());
        }
        known(&self.room, &*consistency::newest(&self.room).await?, target).ok_or_else(no_resource)
    }

    /// Does what an authorized request asks for.
    async fn call(&self, ask: Ask, trail: &RequestContext) -> Result<Response, Status> {
        let Ask { request, user, target, kind, query, past } = ask;
        let verb = trail.verb;
        let stream = streams::is(&target);
        let form = if stream { ResponseFormat::Json } else { asked(&request, &kind, &target, verb)? };
        if kind.namespaced && target.namespace.is_empty() && !matches!(verb, "list" | "watch") {
            // A namespaced object is addressed in its namespace; collections may be read across all.
            return Err(if target.name.is_empty() { not_allowed() } else { no_resource() });
        }
        if !kind.namespaced && !target.namespace.is_empty() {
            return Err(no_resource());
        }
        path_segment(&kind, &target)?;
        let origin = trail.origin();
        let call = ResourceRequest { room: self.room.clone(), request, user, target, kind, query, form, past, origin };
        let deprecated: Vec<String> = call.kind.deprecated.as_deref().map(str::to_owned).into_iter().collect();
        let done =
            if call.target.subresource.is_empty() { object(call, verb).await } else { subresource(call, verb).await };
        done.map(|response| response.warn(&deprecated))
    }
}

/// The kind at the target, as `view` has it.
fn known(room: &ServerState, view: &View, target: &RequestInfo) -> Option<Arc<Kind>> {
    room.kinds(view).get(&target.group, &target.version, &target.resource).cloned()
}

/// A request whose path and query are read, and who sent it.
struct Parsed<'a> {
    request: Request,
    user: UserInfo,
    /// Without the moment.
    path: &'a str,
    query: Parameters,
    /// Which past it is about.
    moment: Option<Moment>,
}

/// A request that is authorized, and whose kind is known.
struct Ask {
    request: Request,
    user: UserInfo,
    target: Arc<RequestInfo>,
    kind: Arc<Kind>,
    query: Parameters,
    past: Option<Arc<View>>,
}

/// What no object can be called is not looked for.
fn path_segment(kind: &Kind, target: &RequestInfo) -> Result<(), Status> {
    let name = target.name.as_str();
    let wrong = if kind.stored() { api::validation::names::path_segment(name) } else { Vec::new() };
    if wrong.is_empty() {
        return Ok(());
    }
    Err(Status::bad_request(format!("Name parameter invalid: {name:?}: {}", wrong.join(";"))))
}

/// Whether the answer is written by this server, and in the form that was asked for.
fn written(trail: &RequestContext) -> bool {
    let path = trail.uri.path();
    !trail.long_running() && pretty::negotiated(info::as_of(path).map_or(path, |(_, path)| path))
}

/// The verb that permissions speak of. `?watch=1` on one object watches that object.
fn verb(request: &Request, target: &RequestInfo, query: &Parameters) -> &'static str {
    let watch = query.flag("watch");
    match info::verb(&request.method, target, watch && target.name.is_empty()) {
        "get" if watch && target.subresource.is_empty() => "watch",
        verb => verb,
    }
}

/// The form of the answer.
fn asked(request: &Request, kind: &Kind, target: &RequestInfo, verb: &str) -> Result<ResponseFormat, Status> {
    let accept = request.header(ACCEPT);
    if !kind.custom() {
        routed(accept, matches!(verb, "list" | "watch"))?;
    }
    let own = matches!(&*target.subresource, "" | "scale")
        || kind.subresource(&target.subresource).is_some_and(|body| body.kind == kind.kind);
    form(accept, Offer { converted: kind.stored() && own, protobuf: !kind.custom(), watch: verb == "watch" })
}

async fn object(call: ResourceRequest, verb: &str) -> Result<Response, Status> {
    if &*call.kind.resource == "componentstatuses" {
        return crate::handlers::component_status::answer(&call, verb).await;
    }
    if !call.kind.stored() {
        return match (verb, &*call.kind.kind) {
            ("create", "Binding") => binding::bind(&call).await,
            ("create", _) => reviews::review(&call).await,
            _ => Err(not_allowed()),
        };
    }
    if verb.is_empty() || !call.kind.has(verb) || call.request.method == Method::POST && !call.target.name.is_empty() {
        return Err(not_allowed());
    }
    match verb {
        "get" => get::get(&call).await,
        "list" => list::list(&call, &list_options(&call.query, false)?).await,
        "watch" => {
            let options = list_options(&call.query, true)?;
            watch::watch(call, &options).await
        }
        "create" => write::create(&call).await,
        "update" if !call.target.name.is_empty() => write::update(&call).await,
        "patch" if !call.target.name.is_empty() => write::patch(&call).await,
        "delete" => write::delete(&call).await,
        "deletecollection" => delete_collection::delete_collection(&call).await,
        _ => Err(not_allowed()),
    }
}

async fn subresource(call: ResourceRequest, verb: &str) -> Result<Response, Status> {
    let name = call.target.subresource.as_str();
    if call.kind.subresource(name).is_none() {
        return Err(no_resource());
    }
    match (name, verb) {
        ("scale", "get" | "update" | "patch") => scale::scale(&call).await,
        ("binding", "create") => binding::bind(&call).await,
        ("token", "create") => token::request(&call).await,
        ("eviction", "create") => eviction::evict(&call).await,
        _ if streams::is(&call.target) => streams::stream(call).await,
        (_, "get") if write::subresource::supports(&call.kind, name, "get") => get::get(&call).await,
        (_, "update") if write::subresource::supports(&call.kind, name, "update") => write::update(&call).await,
        (_, "patch") if write::subresource::supports(&call.kind, name, "patch") => write::patch(&call).await,
        _ => Err(not_allowed()),
    }
}
