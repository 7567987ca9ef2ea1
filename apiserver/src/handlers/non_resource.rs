//! Non-resource URLs: discovery, OpenAPI, version, health, metrics and `/rutter/v1/`.
use crate::authentication::issuer_discovery;
use crate::discovery::catalog::Catalog;
use crate::discovery::openapi::with_etag;
use crate::encoding::negotiation::aggregated;
use crate::encoding::pretty;
use crate::flow_control::seat::Seat;
use crate::handlers::metrics_page;
use crate::handlers::yaml::{self, YamlCall};
use crate::http::request::{Content, JSON, Request, Response, TEXT};
use crate::interfaces::operator::{Operation, OperationOutput};
use crate::limits::{PLAIN_BYTES_MAX, VOLUME_STEP_BYTES_MAX};
use crate::request::info::{self, Route};
use crate::request::options::Parameters;
use crate::request::public_paths;
use crate::resource::decode;
use crate::state::ServerState;
use crate::{authorization, discovery};
use api::authorization::AuthorizationAttributes;
use api::cluster_network::ClusterNetwork;
use api::status::Status;
use api::user::UserInfo;
use debugger::limits::EDIT_BYTES_MAX;
use hyper::Method;
use hyper::header::{ACCEPT, CACHE_CONTROL, HeaderValue, VARY};
use model::limits::REQUEST_BYTES_MAX;
use serde_json::{Value, json};
use std::sync::Arc;
use store::view::View;

/// The only operation whose body may be large, because it has the files of a volume.
const VOLUME_STEP: &str = "backup/copy";
/// Prometheus' text format.
const METRICS: HeaderValue = HeaderValue::from_static("text/plain; version=0.0.4; charset=utf-8");
const BINARY: HeaderValue = HeaderValue::from_static("application/octet-stream");

pub struct NonResourceRequest<'a> {
    pub http: &'a Request,
    pub user: &'a UserInfo,
    pub query: &'a Parameters,
    pub seat: &'a Seat,
    pub past: Option<Arc<View>>,
}

/// The code that answers a request for a non-resource URL. As for resources, it is chosen once, and
/// decides the permissions.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum UrlHandler<'a> {
    /// Discovery, OpenAPI, version, health or metrics.
    Document,
    /// An operation of the operator that only reads, with its name.
    Inspect(&'a str),
    /// An operation of the operator that may change the cluster.
    Change(&'a str),
    Yaml(YamlCall),
    NotFound,
    NotAllowed,
}

impl<'a> UrlHandler<'a> {
    fn of(method: &Method, path: &'a str) -> Self {
        let trimmed = info::trim_path(path);
        // Kubernetes accepts a trailing slash for the other documents, but not for these.
        let is_exact = public_paths::is_health_check(path)
            || matches!(trimmed, "/metrics" | "/metrics/slis")
            || path.starts_with("/openapi/");
        if let Some(call) = trimmed.strip_prefix(info::YAML_PREFIX).and_then(YamlCall::named) {
            return if method == Method::POST { Self::Yaml(call) } else { Self::NotAllowed };
        }
        match (method.as_str(), trimmed.strip_prefix("/rutter/v1/")) {
            _ if is_exact && trimmed != path => Self::NotFound,
            ("GET", None) => Self::Document,
            ("GET", Some(operation)) => Self::Inspect(operation),
            ("POST", Some(operation)) => Self::Change(operation),
            _ => Self::NotAllowed,
        }
    }

    /// The verb that the user needs on all resources, if a rule for the URL is not enough.
    fn verb_on_all_resources(self) -> Option<&'static str> {
        match self {
            Self::Inspect("backup/base" | "backup/entries" | "log" | "token") => Some("list"),
            Self::Inspect(name) | Self::Change(name) if name.starts_with("backup/") => Some("*"),
            _ => None,
        }
    }
}

/// A handler that the request's user may run. Only `authorize` makes one.
pub struct UrlPermit<'a> {
    handler: UrlHandler<'a>,
    /// The rule that allows the request.
    pub rule: Arc<str>,
}

impl UrlPermit<'_> {
    /// The limit of the request's body; `None` if the handler uses none.
    #[must_use]
    pub fn body_bytes_max(&self) -> Option<usize> {
        match self.handler {
            UrlHandler::Change(VOLUME_STEP) => Some(VOLUME_STEP_BYTES_MAX),
            UrlHandler::Change(_) => Some(PLAIN_BYTES_MAX),
            UrlHandler::Yaml(YamlCall::Merge) => Some(EDIT_BYTES_MAX),
            UrlHandler::Yaml(_) => Some(REQUEST_BYTES_MAX),
            _ => None,
        }
    }
}

/// Chooses the handler of a non-resource request, and checks the permissions that it needs.
///
/// # Errors
/// 403.
pub async fn authorize<'a>(
    state: &ServerState,
    user: &UserInfo,
    method: &Method,
    path: &'a str,
) -> Result<UrlPermit<'a>, Status> {
    let handler = UrlHandler::of(method, path);
    if let Some(verb) = handler.verb_on_all_resources() {
        return Ok(UrlPermit { handler, rule: authorize_all(state, user, verb).await? });
    }

    let (verb, path) = match handler {
        UrlHandler::Yaml(_) => ("get", yaml::PERMITTING_PATH),
        _ => (info::non_resource_verb(method), info::trim_path(path)),
    };
    let attributes = AuthorizationAttributes { verb, path, ..Default::default() };
    Ok(UrlPermit { handler, rule: authorization::authorize(state, user, &attributes).await? })
}

/// The log reveals every object with its past, and the keys give every right. Many roles for
/// monitoring may get all URLs, so that is not enough.
async fn authorize_all(
    state: &ServerState,
    user: &UserInfo,
    verb: &str,
) -> Result<Arc<str>, Status> {
    let all = AuthorizationAttributes { verb, group: "*", resource: "*", ..Default::default() };
    let rule = authorization::authorize(state, user, &all).await?;
    authorization::history::authorize(state, user, &all).await?;
    Ok(rule)
}

/// Serves an authorized request.
///
/// # Errors
/// 404, 405, or the error of an administrative operation.
pub async fn serve(
    state: &Arc<ServerState>,
    permit: UrlPermit<'_>,
    route: Route,
    request: NonResourceRequest<'_>,
) -> Result<Response, Status> {
    match permit.handler {
        UrlHandler::Document => serve_document(state, route, request).await,
        UrlHandler::Inspect(name) | UrlHandler::Change(name) => {
            serve_operation(state, &request, permit.handler, name).await
        }
        UrlHandler::Yaml(call) => {
            Box::pin(yaml::serve(state, call, request.http, request.user, request.seat)).await
        }
        UrlHandler::NotFound => Ok(Response::page_not_found()),
        UrlHandler::NotAllowed => Err(crate::resource::not_allowed()),
    }
}

async fn serve_document(
    state: &Arc<ServerState>,
    route: Route,
    request: NonResourceRequest<'_>,
) -> Result<Response, Status> {
    let catalog = match &request.past {
        Some(past) => Arc::new(Catalog::local(state.served(past))),
        None => state.catalog(),
    };
    match route {
        Route::Groups { .. } | Route::Group { .. } | Route::Version { .. } => {
            Ok(serve_discovery(state, &catalog, &route, request.http))
        }
        Route::Other(path) => match path.as_str() {
            "/" => Ok(Response::json(200, pretty::text(&root(&catalog)))),
            // Kubernetes always indents this response.
            "/version" => Ok(Response::json(200, pretty::text(&version()))),
            issuer_discovery::CONFIGURATION => {
                let issuer = ClusterNetwork::read(&*state.member().view()).issuer();
                Ok(issuer_discovery::configuration(&issuer))
            }
            issuer_discovery::KEYS => {
                issuer_discovery::key_set(request.http.header(ACCEPT), &state.keys.get())
            }
            "/metrics" => {
                Ok(Response::new(200, METRICS, Content::Whole(metrics_page::render(state).into())))
            }
            "/metrics/slis" => Ok(health_metrics(state).await),
            "/healthz" | "/livez" | "/readyz" => Ok(health(state, &path, request.query).await),
            other if other.starts_with("/openapi/") => {
                let hash = request.query.get("hash").filter(|_| request.past.is_none());
                state.openapi.serve(catalog, request.http.clone(), path, hash.map(Into::into)).await
            }
            other if public_paths::is_health_check(other) => {
                Ok(health(state, other, request.query).await)
            }
            _ => Ok(Response::page_not_found()),
        },
        Route::Resource(_) => Err(crate::resource::no_resource()),
    }
}

fn serve_discovery(
    state: &ServerState,
    catalog: &Catalog,
    route: &Route,
    request: &Request,
) -> Response {
    let form = aggregated(request.header(ACCEPT));
    let found = match (route, form) {
        (Route::Groups { core }, Some(version)) => {
            let list = catalog.document(&format!("{version} {core}"), || {
                discovery::aggregated(catalog, *core, version)
            });
            let media = format!(
                "application/json;g=apidiscovery.k8s.io;v={version};as=APIGroupDiscoveryList"
            );
            let media = HeaderValue::from_str(&media).unwrap_or(JSON);
            return with_etag(request, list, media)
                .with(VARY, "Accept")
                .with(CACHE_CONTROL, "public");
        }
        (Route::Groups { core: true }, None) => Some(discovery::core_versions(&address(state))),
        (Route::Groups { core: false }, None) => Some(discovery::groups(catalog)),
        (Route::Group { group }, _) => discovery::group(catalog, group),
        (Route::Version { group, version }, _) => {
            discovery::resources(&catalog.served.kinds, group, version)
        }
        (Route::Resource(_) | Route::Other(_), _) => None,
    };
    found.map_or_else(Response::page_not_found, |value| Response::value(200, &value))
}

/// This member's client address; empty if it is unknown or has port 0.
fn address(state: &ServerState) -> String {
    let member = state.member();
    let members = state.member().members();
    let own =
        members.into_iter().find(|entry| entry.info.id == member.id()).map(|entry| entry.info.api);
    own.filter(|address| !address.ends_with(":0")).unwrap_or_default()
}

fn root(catalog: &Catalog) -> Value {
    let mut paths = vec!["/api".to_owned(), "/apis".to_owned()];
    for group in catalog.groups() {
        for version in catalog.versions(group) {
            paths.push(if group.is_empty() {
                format!("/api/{version}")
            } else {
                format!("/apis/{group}/{version}")
            });
        }
        if !group.is_empty() {
            paths.push(format!("/apis/{group}"));
        }
    }
    paths.extend(
        ["/healthz", "/livez", "/metrics", "/openapi/v2", "/openapi/v3", "/readyz", "/version"]
            .map(str::to_owned),
    );
    paths.sort_unstable();
    json!({"paths": paths})
}

fn version() -> Value {
    let platform = format!("linux/{}", rt::process::architecture());
    json!({
        "major": "1", "minor": "36",
        "gitVersion": metrics_page::GIT_VERSION, "gitCommit": "",
        "gitTreeState": "clean", "buildDate": "1970-01-01T00:00:00Z", "goVersion": "none",
        "compiler": "rustc", "platform": platform, "emulationMajor": "1",
        "emulationMinor": "36", "minCompatibilityMajor": "1", "minCompatibilityMinor": "35",
    })
}

/// Returns the name of each check of a probe such as `readyz`, and whether it has passed.
async fn run_checks(
    state: &ServerState,
    probe: &str,
    excluded: &[&str],
) -> Vec<(&'static str, bool)> {
    let mut checks = vec![("ping", true), ("log", true)];
    if probe != "livez" {
        // A member is ready if a quorum confirms that it is up to date.
        let included = ["consensus", "etcd"].iter().any(|name| !excluded.contains(name));
        let has_quorum = included && state.member().linearizable().await.is_ok();
        // `etcd` is an alias, for tools that request Kubernetes' check by name.
        checks.extend([("consensus", has_quorum), ("etcd", has_quorum)]);
        checks.push(("shutdown", !state.stopping()));
    }
    checks
}

async fn health_metrics(state: &ServerState) -> Response {
    let liveness = run_checks(state, "livez", &[]).await;
    let readiness = run_checks(state, "readyz", &[]).await;
    let mut report = rt::monitor::Report::default();
    for (probe, checks) in [("healthz", &readiness), ("livez", &liveness), ("readyz", &readiness)] {
        for (name, has_passed) in checks {
            report.health_check(probe, name, *has_passed);
        }
    }
    Response::new(200, METRICS, Content::Whole(report.text_without_problems().into()))
}

async fn health(state: &ServerState, path: &str, query: &Parameters) -> Response {
    let mut parts = path.trim_start_matches('/').splitn(2, '/');
    let probe = parts.next().unwrap_or_default();
    let only = parts.next();
    let excluded: Vec<&str> = query.all("exclude").collect();
    let mut checks = run_checks(state, probe, &excluded).await;
    checks.retain(|(name, _)| !excluded.contains(name) && only.is_none_or(|only| only == *name));
    if checks.is_empty() && only.is_some() {
        return Response::page_not_found();
    }
    let healthy = checks.iter().all(|(_, healthy)| *healthy);
    let mut text = String::new();
    if query.has("verbose") || !healthy {
        for (name, healthy) in checks {
            text.push_str(&if healthy {
                format!("[+]{name} ok\n")
            } else {
                format!("[-]{name} failed\n")
            });
        }
        text.push_str(&format!("{probe} check {}\n", if healthy { "passed" } else { "failed" }));
    } else {
        text.push_str("ok");
    }
    Response::text(if healthy { 200 } else { 500 }, text)
}

async fn serve_operation(
    state: &ServerState,
    request: &NonResourceRequest<'_>,
    handler: UrlHandler<'_>,
    verb: &str,
) -> Result<Response, Status> {
    let Some(operator) = &state.config.operator else { return Ok(Response::page_not_found()) };
    let query =
        request.query.iter().map(|(name, value)| (name.to_owned(), value.to_owned())).collect();
    let operation = Operation {
        actor: request.user.name.clone(),
        agent: request.http.agent().into(),
        verb: verb.to_owned(),
        change: matches!(handler, UrlHandler::Change(_)),
        query,
        body: match verb {
            VOLUME_STEP => serde_json::from_slice(&request.http.body)
                .map_err(|error| Status::bad_request(format!("invalid step: {error}")))?,
            _ => decode::untyped(request.http)?.unwrap_or_default(),
        },
    };
    match operator.call(operation).await? {
        OperationOutput::Value(value) => Ok(Response::value(200, &value)),
        OperationOutput::Lines(lines) => Ok(Response::new(200, TEXT, Content::Chunks(lines))),
        OperationOutput::Bytes(bytes) => Ok(Response::new(200, BINARY, Content::Whole(bytes))),
    }
}
