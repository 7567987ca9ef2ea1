//! The headers of a request that is passed to a pod or to an aggregated API server, and of its
//! response.
use crate::http::bearer;
use crate::http::request::{Duplex, Request};
use hyper::HeaderMap;
use hyper::header::{self, HeaderName, HeaderValue};

const HOP_BY_HOP_HEADERS: [HeaderName; 7] = [
    header::CONNECTION,
    HeaderName::from_static("keep-alive"),
    header::PROXY_AUTHENTICATE,
    header::TE,
    header::TRAILER,
    header::TRANSFER_ENCODING,
    header::UPGRADE,
];
/// The client's credentials must not reach the other server.
const CREDENTIAL_HEADERS: [HeaderName; 2] = [header::AUTHORIZATION, header::SEC_WEBSOCKET_PROTOCOL];
/// The other server must not set the API server's CORS policy.
const CORS_HEADERS: [HeaderName; 4] = [
    header::ACCESS_CONTROL_ALLOW_CREDENTIALS,
    header::ACCESS_CONTROL_ALLOW_HEADERS,
    header::ACCESS_CONTROL_ALLOW_METHODS,
    header::ACCESS_CONTROL_ALLOW_ORIGIN,
];
const FORWARDED_FOR: HeaderName = HeaderName::from_static("x-forwarded-for");

/// Returns the client's headers without credentials and without those that name a user, and adds
/// `X-Forwarded-*`. `uri` is the path that the client requested.
pub(crate) fn request_headers(http: &Request, uri: &str) -> HeaderMap {
    let is_kept = |name: &HeaderName| {
        // Some servers do not tell underscores from hyphens.
        let plain = name.as_str().replace('_', "-");
        !HOP_BY_HOP_HEADERS.contains(name)
            && !CREDENTIAL_HEADERS.contains(name)
            && !plain.starts_with("impersonate-")
            && !plain.starts_with("x-remote-")
    };
    let kept = http.headers.iter().filter(|(name, _)| is_kept(name));
    let mut headers: HeaderMap = kept.map(|(name, value)| (name.clone(), value.clone())).collect();

    let mut set = |name: HeaderName, value: &str| {
        if let Ok(value) = HeaderValue::from_str(value) {
            headers.insert(name, value);
        }
    };
    if let Some(upgrade) = http.header(header::UPGRADE) {
        set(header::UPGRADE, upgrade);
        set(header::CONNECTION, "Upgrade");
    }
    let protocols = bearer::protocols(&http.headers).collect::<Vec<_>>().join(", ");
    if !protocols.is_empty() {
        set(header::SEC_WEBSOCKET_PROTOCOL, &protocols);
    }
    set(HeaderName::from_static("x-forwarded-uri"), uri);
    set(HeaderName::from_static("x-forwarded-host"), client_host(http).unwrap_or_default());
    set(HeaderName::from_static("x-forwarded-proto"), "https");
    if let Some(from) = http.from {
        let before = http.header(FORWARDED_FOR).map(|before| format!("{before}, "));
        set(FORWARDED_FOR, &format!("{}{from}", before.unwrap_or_default()));
    }
    headers
}

/// Removes the headers that must not reach the client.
pub(crate) fn clean_response(headers: &mut HeaderMap) {
    for name in HOP_BY_HOP_HEADERS.iter().chain(&CORS_HEADERS) {
        headers.remove(name);
    }
}

/// The host name that the client used for this server.
pub(crate) fn client_host(http: &Request) -> Option<&str> {
    let named = http.uri.authority().map(hyper::http::uri::Authority::as_str);
    named.or_else(|| http.header(header::HOST))
}

/// Copies bytes in both directions after a server has switched protocols.
///
/// Only an orderly end is passed on as one. After an error, both connections are dropped without
/// TLS's `close_notify` and without the closing message of the protocol that they carry.
pub(crate) async fn relay_upgraded(mut client: Box<dyn Duplex>, mut server: Box<dyn Duplex>) {
    if let Err(error) = tokio::io::copy_bidirectional(&mut client, &mut server).await {
        tracing::debug!(%error, "an upgraded connection broke; aborting both of its sides");
    }
}
