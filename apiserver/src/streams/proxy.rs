//! `pods/NAME/proxy` and `services/NAME/proxy`: a reverse proxy to a port of a pod. The name may be
//! `NAME`, `NAME:PORT`, `http:NAME:PORT` or `https:NAME:PORT`.
//!
//! It removes hop-by-hop headers and credentials, and rewrites links. `node_proxy` serves
//! `nodes/NAME/proxy`.
use super::pod_target::{check_connection, open};
use super::proxy_html::{self, ProxyBase};
use super::{node_proxy, tls};
use crate::http::forwarding::{self, client_host};
use crate::http::request::{Content, Duplex, RelayedChunks, Response, TEXT};
use crate::limits::PROXY_RESPONSE_TIMEOUT;
use crate::request::info;
use crate::resource::ResourceRequest;
use api::status::{Reason, Status};
use bytes::Bytes;
use futures::TryStreamExt as _;
use http_body_util::Full;
use https::Protocol;
use hyper::HeaderMap;
use hyper::header::{self, HeaderName, HeaderValue};
use hyper_util::rt::TokioIo;
use messages::StreamKind;
use model::object::Object;
use serde_json::Value;
use std::sync::Arc;
use store::view::View;

const SLICES: &str = "endpointslices.discovery.k8s.io";

/// Forwards an HTTP request to a pod or Service.
///
/// # Errors
/// 400 for an invalid name, 404, or 503 without a reachable endpoint.
pub(super) async fn proxy(request: ResourceRequest) -> Result<Response, Status> {
    let path = request.http.uri.path();
    if request.target.rest.is_empty()
        && !path.ends_with('/')
        && matches!(request.http.method.as_str(), "GET" | "HEAD")
    {
        let query = request.http.uri.query().map(|query| format!("?{query}")).unwrap_or_default();
        let response = Response::new(301, TEXT, Content::Whole(Bytes::new()));
        return Ok(response.with(header::LOCATION, &format!("{path}/{query}")));
    }
    let view = request.view();
    let (use_tls, name, port) = parse_name(&request.target.name)?;
    let (pod, port) = match request.target.resource.as_str() {
        "pods" => pod_backend(&request, &view, name, port, use_tls)?,
        "services" => service_backend(&request, &view, name, port)?,
        _ => {
            let name = name.to_owned();
            let port = port.to_owned();
            return node_proxy::serve(request, &view, &name, &port).await;
        }
    };
    let value = pod.value();
    // `open` checks this too, but clients would retry its error.
    check_connection(&request, &value)?;
    let sending = async {
        let stream = open(&request, &pod, &value, StreamKind::Proxy { port }).await;
        // Clients retry a 503, which they must do until the container listens.
        let stream = stream.map_err(|error| unreachable_backend(&error.message))?;
        let stream =
            if use_tls { tls::connect(stream, &value["status"]["podIP"]).await? } else { stream };
        send(&request, stream, port).await
    };
    let response = rt::timeout(PROXY_RESPONSE_TIMEOUT, sending).await;
    response
        .unwrap_or_else(|| Err(Status::new(504, Reason::Timeout, "the pod did not answer in time")))
}

fn unreachable_backend(cause: &dyn std::fmt::Display) -> Status {
    Status::unavailable(format!("error trying to reach service: {cause}"))
}

/// Parses `[SCHEME:]NAME[:PORT]` into (use TLS, name, port). The port may be empty.
fn parse_name(text: &str) -> Result<(bool, &str, &str), Status> {
    match text.split(':').collect::<Vec<_>>()[..] {
        [name] if !name.is_empty() => Ok((false, name, "")),
        [name, port] if !name.is_empty() => Ok((false, name, port)),
        [scheme @ ("http" | "https" | ""), name, port] if !name.is_empty() => {
            Ok((scheme == "https", name, port))
        }
        _ => Err(Status::bad_request(format!("invalid service request {text:?}"))),
    }
}

fn pod_backend(
    request: &ResourceRequest,
    view: &View,
    name: &str,
    port: &str,
    use_tls: bool,
) -> Result<(Arc<Object>, u16), Status> {
    let pod = view.get("pods", &request.target.namespace, name).cloned();
    let pod = pod.ok_or_else(|| request.kind.not_found(name))?;
    let port = match port {
        "" => {
            let value = pod.value();
            let containers = value["spec"]["containers"].as_array().into_iter().flatten();
            let first = containers
                .filter_map(|container| container["ports"][0]["containerPort"].as_u64())
                .next();
            first.and_then(|port| u16::try_from(port).ok()).unwrap_or(if use_tls {
                443
            } else {
                80
            })
        }
        port => number(port)
            .ok_or_else(|| Status::bad_request(format!("invalid pod request {port:?}")))?,
    };
    Ok((pod, port))
}

fn service_backend(
    request: &ResourceRequest,
    view: &View,
    name: &str,
    port: &str,
) -> Result<(Arc<Object>, u16), Status> {
    let namespace = &request.target.namespace;
    let service =
        view.get("services", namespace, name).ok_or_else(|| request.kind.not_found(name))?.value();
    let ports = service["spec"]["ports"].as_array().cloned().unwrap_or_default();
    let is = |one: &&Value| {
        one["name"] == port || number(port).is_some_and(|number| one["port"] == number)
    };
    let service_port = match (port, ports.as_slice()) {
        ("", [only]) => Some(only),
        ("", _) => None,
        (_, ports) => ports.iter().find(is),
    };
    let service_port = service_port.ok_or_else(|| {
        Status::unavailable(format!("no service port {port:?} found for service {name:?}"))
    })?;
    let port_name = service_port["name"].as_str().unwrap_or_default();
    let of_service =
        |slice: &&Arc<Object>| slice.facet.label("kubernetes.io/service-name") == Some(name);
    let mut found: Vec<(Arc<Object>, u16)> = Vec::new();
    for slice in view.list(SLICES, Some(namespace)).filter(of_service) {
        let value = slice.value();
        let known = value["ports"].as_array().into_iter().flatten();
        let port = known
            .filter(|one| one["name"].as_str().unwrap_or_default() == port_name)
            .find_map(|one| one["port"].as_u64());
        let Some(port) = port.and_then(|port| u16::try_from(port).ok()) else { continue };
        let endpoints = value["endpoints"].as_array().into_iter().flatten();
        let ready = endpoints.filter(|endpoint| endpoint["conditions"]["ready"] != false);
        let pods = ready.filter_map(|endpoint| endpoint["targetRef"]["name"].as_str());
        found
            .extend(pods.filter_map(|pod| Some((view.get("pods", namespace, pod)?.clone(), port))));
    }
    if found.is_empty() {
        return Err(Status::unavailable(format!("no endpoints available for service {name:?}")));
    }
    let chosen = usize::try_from(rt::random() % found.len() as u64).unwrap_or_default();
    Ok(found.swap_remove(chosen))
}

fn number(port: &str) -> Option<u16> {
    port.parse().ok().filter(|port| *port > 0)
}

/// Sends the request to the pod and returns its response. Supports protocol upgrades.
async fn send(
    request: &ResourceRequest,
    stream: Box<dyn Duplex>,
    port: u16,
) -> Result<Response, Status> {
    let broken = |error: hyper::Error| unreachable_backend(&error);
    let mut sender = https::connect(Box::new(stream), Protocol::Http1).await.map_err(broken)?;
    let response = sender.send(backend_request(request, port)?).await.map_err(broken)?;
    if response.status() == hyper::StatusCode::SWITCHING_PROTOCOLS {
        return Ok(relay_upgraded(response));
    }
    let (head, body) = response.into_parts();
    let code = head.status;
    let mut headers = head.headers;
    forwarding::clean_response(&mut headers);
    let (base, _) = split_path(request, port);
    let location =
        headers.get(header::LOCATION).and_then(|location| base.rewrite(location.to_str().ok()?));
    if let Some(location) = location.and_then(|location| HeaderValue::from_str(&location).ok()) {
        headers.insert(header::LOCATION, location);
    }
    let chunks = https::body::pieces(body).map_err(std::io::Error::other);
    let whole = code != hyper::StatusCode::PARTIAL_CONTENT;
    let chunks: RelayedChunks = match compressed_page(&headers).filter(|_| whole) {
        None => Box::pin(chunks),
        Some(gzip) => {
            headers.remove(header::CONTENT_LENGTH);
            headers.remove(header::CONTENT_ENCODING);
            Box::pin(proxy_html::rewrite_page(base, gzip, chunks))
        }
    };
    Ok(Response { code, headers, content: Content::Relayed(chunks) })
}

/// Whether an HTML response is gzip-compressed; `None` if it is not HTML or has another encoding.
fn compressed_page(headers: &HeaderMap) -> Option<bool> {
    let value_of =
        |name: HeaderName| headers.get(name).map_or(Some(""), |value| value.to_str().ok());
    let media = value_of(header::CONTENT_TYPE)?.split(';').next().unwrap_or_default().trim();
    match value_of(header::CONTENT_ENCODING)? {
        _ if !media.eq_ignore_ascii_case("text/html") => None,
        "" | "identity" => Some(false),
        "gzip" => Some(true),
        _ => None,
    }
}

/// The base for rewriting links, and the path to request from the pod.
fn split_path(request: &ResourceRequest, port: u16) -> (ProxyBase, &str) {
    let (proxy, rest) = info::split_after_subresource(request.http.uri.path(), &request.target);
    let hosts = [Some(pod_host(request, port)), client_host(&request.http).map(str::to_owned)];
    (
        ProxyBase { path: proxy.to_owned(), hosts: hosts.into_iter().flatten().collect() },
        if rest.is_empty() { "/" } else { rest },
    )
}

fn pod_host(request: &ResourceRequest, port: u16) -> String {
    format!("{}:{port}", request.target.name.replace(':', "-"))
}

/// Builds the request to the pod.
fn backend_request(
    request: &ResourceRequest,
    port: u16,
) -> Result<hyper::Request<Full<Bytes>>, Status> {
    let http = &request.http;
    let query = http.uri.query().map(|query| format!("?{query}")).unwrap_or_default();
    // Forward the raw path after `/proxy`, so that it is not decoded twice.
    let (base, path) = split_path(request, port);
    let mut headers = forwarding::request_headers(http, &format!("{}{path}", base.path));
    if let Ok(host) = HeaderValue::from_str(&pod_host(request, port)) {
        headers.insert(header::HOST, host);
    }
    let bad = |_| Status::bad_request("the path to proxy is not a valid URI");
    let mut forwarded = hyper::Request::builder()
        .method(http.method.clone())
        .uri(format!("{path}{query}"))
        .body(Full::new(http.body.clone()))
        .map_err(bad)?;
    *forwarded.headers_mut() = headers;
    Ok(forwarded)
}

/// Relays bytes in both directions after the pod has switched protocols.
fn relay_upgraded(mut response: hyper::Response<hyper::body::Incoming>) -> Response {
    let upgraded = hyper::upgrade::on(&mut response);
    let run = Box::new(move |client: Box<dyn Duplex>| {
        let relaying = async move {
            match upgraded.await {
                Ok(pod) => forwarding::relay_upgraded(client, Box::new(TokioIo::new(pod))).await,
                Err(error) => tracing::debug!(%error, "connection upgrade to a pod failed"),
            }
        };
        Box::pin(relaying) as std::pin::Pin<Box<dyn Future<Output = ()> + Send>>
    });
    let headers = response.headers().clone();
    Response { code: response.status(), headers, content: Content::Upgrade(run) }
}

#[cfg(test)]
mod tests {
    use super::parse_name;

    #[test]
    fn a_name_may_include_scheme_and_port() {
        let table = [
            ("web", Some((false, "web", ""))),
            ("web:80", Some((false, "web", "80"))),
            ("http:web:http", Some((false, "web", "http"))),
            ("http:web:", Some((false, "web", ""))),
            (":web:80", Some((false, "web", "80"))),
            ("https:web:443", Some((true, "web", "443"))),
            ("https:web:", Some((true, "web", ""))),
            ("ftp:web:21", None),
            (":80", None),
            ("a:b:c:d", None),
        ];
        for (text, want) in table {
            assert_eq!(parse_name(text).ok(), want, "{text}");
        }
    }
}
