//! Resolves a request against the served kinds: finds its kind, chooses the response format, and
//! checks the path.
use crate::encoding::negotiation::{self, ResponseFormat, SupportedFormats};
use crate::http::request::Request;
use crate::http::websocket::Handshake;
use crate::request::info::RequestInfo;
use crate::request::options::Parameters;
use crate::resource::{no_resource, not_allowed};
use crate::state::ServerState;
use crate::state::consistency;
use api::kind::Kind;
use api::status::Status;
use hyper::header::ACCEPT;
use std::sync::Arc;
use store::view::View;

/// What the parameter `accept=table` stands for.
const ACCEPT_TABLE: &str = "application/json;as=Table;v=v1;g=meta.k8s.io";

/// The target's kind, now or in the view `past`.
///
/// # Errors
/// 404 if the kind is not served, 503 if a follower cannot confirm that.
pub async fn kind(
    state: &ServerState,
    target: &RequestInfo,
    past: Option<&View>,
) -> Result<Arc<Kind>, Status> {
    if let Some(past) = past {
        return kind_in(state, past, target).ok_or_else(no_resource);
    }
    if let Some(kind) = kind_in(state, &state.member().view(), target) {
        return Ok(kind);
    }
    if state.member().leading().is_some() {
        return Err(no_resource());
    }
    // This follower may not have applied a new CustomResourceDefinition yet.
    kind_in(state, &*consistency::newest(state).await?, target).ok_or_else(no_resource)
}

/// The target's kind, if it is served in `view`.
#[must_use]
pub fn kind_in(state: &ServerState, view: &View, target: &RequestInfo) -> Option<Arc<Kind>> {
    state.kinds(view).get(&target.group, &target.version, &target.resource).cloned()
}

/// Negotiates the format of the response.
///
/// # Errors
/// 406 if the client accepts none of the formats of this kind and verb.
pub fn response_format(
    http: &Request,
    query: &Parameters,
    kind: &Kind,
    target: &RequestInfo,
    verb: &str,
) -> Result<ResponseFormat, Status> {
    if target.is_stream() {
        return Ok(ResponseFormat::Json);
    }
    // A browser cannot set the headers of a WebSocket.
    let asks_for_table =
        verb == "watch" && query.get("accept") == Some("table") && Handshake::of(http).is_some();
    let accept = if asks_for_table { Some(ACCEPT_TABLE) } else { http.header(ACCEPT) };
    if !kind.custom() {
        negotiation::check_acceptable(accept, matches!(verb, "list" | "watch"))?;
    }
    let returns_object = matches!(&*target.subresource, "" | "scale")
        || kind
            .subresource(&target.subresource)
            .is_some_and(|subresource| subresource.kind == kind.kind);
    let supported = SupportedFormats {
        converted: (kind.stored() || kind.has("list")) && returns_object,
        protobuf: !kind.custom(),
        watch: verb == "watch",
    };
    negotiation::response_format(accept, supported)
}

/// Validates the namespace and the name in a request's path.
///
/// # Errors
/// 404 or 405 if the path does not match the kind's scope, 400 for a name that no object can have.
pub fn check_path(kind: &Kind, target: &RequestInfo, verb: &str) -> Result<(), Status> {
    let name = target.name.as_str();
    // Only list and watch of a collection work across all namespaces.
    let may_span_namespaces = name.is_empty() && matches!(verb, "list" | "watch");
    if kind.namespaced && target.namespace.is_empty() && !may_span_namespaces {
        return Err(if name.is_empty() { not_allowed() } else { no_resource() });
    }
    if !kind.namespaced && !target.namespace.is_empty() {
        return Err(no_resource());
    }
    let errors =
        if kind.stored() { api::validation::names::path_segment(name) } else { Vec::new() };
    if errors.is_empty() {
        return Ok(());
    }
    Err(Status::bad_request(format!("Name parameter invalid: {name:?}: {}", errors.join(";"))))
}
