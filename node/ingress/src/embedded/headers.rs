//! Rewrites the head of a message for its next hop (RFC 9110, section 7.6).
use super::client::ClientState;
use crate::config::split_host;
use crate::forwarded::is_reserved;
use hyper::header::{
    CONNECTION, CONTENT_LENGTH, COOKIE, HOST, HeaderName, HeaderValue, TE, TRANSFER_ENCODING,
    UPGRADE,
};
use hyper::http::request::Parts;
use hyper::{HeaderMap, Uri, Version};

static FORWARDED_FOR: HeaderName = HeaderName::from_static("x-forwarded-for");
static FORWARDED_HOST: HeaderName = HeaderName::from_static("x-forwarded-host");
static FORWARDED_PROTO: HeaderName = HeaderName::from_static("x-forwarded-proto");
static FORWARDED_PORT: HeaderName = HeaderName::from_static("x-forwarded-port");
static FORWARDED_SCHEME: HeaderName = HeaderName::from_static("x-forwarded-scheme");
static SCHEME: HeaderName = HeaderName::from_static("x-scheme");
static REAL_IP: HeaderName = HeaderName::from_static("x-real-ip");

/// Returns the host that a request is for, or `None` if it names none or several.
pub(super) fn host(head: &Parts) -> Option<HeaderValue> {
    let mut hosts = head.headers.get_all(HOST).iter();
    match (head.uri.authority(), hosts.next(), hosts.next()) {
        (Some(authority), _, None) => HeaderValue::from_str(authority.as_str()).ok(),
        (None, host, None) => host.cloned(),
        (_, _, Some(_)) => None,
    }
}

/// Other upgrades are not passed on: after one to HTTP/2, a client could request paths that no
/// Ingress exposes.
pub(super) fn is_websocket(headers: &HeaderMap) -> bool {
    headers
        .get(UPGRADE)
        .is_some_and(|protocol| protocol.as_bytes().eq_ignore_ascii_case(b"websocket"))
}

/// Removes the headers that describe one connection. A WebSocket handshake keeps its upgrade.
pub(super) fn remove_hop_by_hop(headers: &mut HeaderMap, websocket: bool) {
    if let Some(connection) = headers.remove(CONNECTION) {
        for name in connection.to_str().unwrap_or("").split(',') {
            headers.remove(name.trim());
        }
    }
    let is_hop_by_hop = |name: &&HeaderName| {
        matches!(
            name.as_str(),
            "keep-alive" | "proxy-connection" | "te" | "transfer-encoding" | "upgrade"
        )
    };
    while let Some(name) = headers.keys().find(is_hop_by_hop).cloned() {
        if name == TRANSFER_ENCODING {
            headers.remove(CONTENT_LENGTH);
        }
        headers.remove(name);
    }
    if websocket {
        headers.insert(CONNECTION, HeaderValue::from_static("upgrade"));
        headers.insert(UPGRADE, HeaderValue::from_static("websocket"));
    }
}

/// Describes the client to the endpoint. The client's own claims are replaced.
pub(super) fn set_forwarded(headers: &mut HeaderMap, host: &HeaderValue, client: &ClientState) {
    let forged = Vec::from_iter(headers.keys().filter(|name| is_reserved(name.as_str())).cloned());
    for name in forged {
        headers.remove(name);
    }

    let (scheme, usual_port) = if client.tls { ("https", "443") } else { ("http", "80") };
    let port = host.to_str().ok().and_then(|host| split_host(host)?.1?.try_into().ok());
    headers.insert(&FORWARDED_FOR, client.address.clone());
    headers.insert(&REAL_IP, client.address.clone());
    headers.insert(&FORWARDED_HOST, host.clone());
    headers.insert(&FORWARDED_PORT, port.unwrap_or(HeaderValue::from_static(usual_port)));
    for name in [&FORWARDED_PROTO, &FORWARDED_SCHEME, &SCHEME] {
        headers.insert(name, HeaderValue::from_static(scheme));
    }
}

/// Returns the URL of the same resource on the usual port of HTTPS.
pub(super) fn https_location(host: &str, uri: &Uri) -> Option<HeaderValue> {
    let host = split_host(host)?.0.to_ascii_lowercase();
    HeaderValue::from_bytes(format!("https://{host}{}", uri.path_and_query()?).as_bytes()).ok()
}

/// Converts a request to HTTP/1.1. Returns `None` if it is invalid.
pub(super) fn to_http1(head: &mut Parts, host: &HeaderValue, has_body: bool) -> Option<()> {
    if head.version == Version::HTTP_2 && head.headers.contains_key(COOKIE) {
        // HTTP/2 clients split this header (RFC 9113, section 8.2.3).
        let cookies: Vec<&[u8]> =
            head.headers.get_all(COOKIE).iter().map(HeaderValue::as_bytes).collect();
        head.headers.insert(COOKIE, HeaderValue::from_bytes(&cookies.join(&b"; "[..])).ok()?);
    }
    if head.uri.authority().is_some() {
        head.uri = head.uri.path_and_query()?.clone().into();
    }
    if has_body && !head.headers.contains_key(CONTENT_LENGTH) {
        head.headers.insert(TRANSFER_ENCODING, HeaderValue::from_static("chunked"));
    }
    head.headers.insert(HOST, host.clone());
    head.version = Version::HTTP_11;
    Some(())
}

/// Converts a request to HTTP/2. Returns `None` if it is invalid.
pub(super) fn to_http2(head: &mut Parts, host: &HeaderValue) -> Option<()> {
    let path = head.uri.path_and_query()?.clone();
    head.uri = Uri::builder()
        .scheme("http")
        .authority(host.as_bytes())
        .path_and_query(path)
        .build()
        .ok()?;
    head.headers.remove(HOST);
    head.headers.insert(TE, HeaderValue::from_static("trailers"));
    head.version = Version::HTTP_2;
    Some(())
}
