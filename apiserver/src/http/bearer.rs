//! Extracts a bearer token (RFC 6750) from the `Authorization` header, or from a WebSocket
//! subprotocol (for browsers, which cannot set that header).
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use hyper::HeaderMap;
use hyper::header::{AUTHORIZATION, SEC_WEBSOCKET_PROTOCOL};
use std::borrow::Cow;

/// Prefix of the subprotocol that carries a token.
const PROTOCOL: &str = "base64url.bearer.authorization.k8s.io.";

#[must_use]
pub fn token(headers: &HeaderMap) -> Option<Cow<'_, str>> {
    if let Some(value) = headers.get(AUTHORIZATION) {
        let (scheme, rest) = str::from_utf8(value.as_bytes()).ok()?.trim().split_once(' ')?;
        let token = rest.split(' ').next().filter(|token| !token.is_empty())?;
        return scheme.eq_ignore_ascii_case("bearer").then_some(Cow::Borrowed(token));
    }
    let found = token_protocol(headers)?.strip_prefix(PROTOCOL)?;
    String::from_utf8(URL_SAFE_NO_PAD.decode(found).ok()?)
        .ok()
        .filter(|token| !token.is_empty())
        .map(Cow::Owned)
}

/// The offered WebSocket subprotocol that carries a token.
#[must_use]
pub fn token_protocol(headers: &HeaderMap) -> Option<&str> {
    offered(headers).find(|protocol| protocol.starts_with(PROTOCOL))
}

/// The WebSocket subprotocols that the client offers, except the one that carries a token.
pub fn protocols(headers: &HeaderMap) -> impl Iterator<Item = &str> {
    offered(headers).filter(|protocol| !protocol.is_empty() && !protocol.starts_with(PROTOCOL))
}

fn offered(headers: &HeaderMap) -> impl Iterator<Item = &str> {
    // A value that is not ASCII names no protocol that this server knows.
    let lists =
        headers.get_all(SEC_WEBSOCKET_PROTOCOL).iter().filter_map(|value| value.to_str().ok());
    lists.flat_map(|list| list.split(',')).map(str::trim)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tokens_are_read_from_headers_and_websocket_protocols() {
        let table = [
            ("authorization", "Bearer abc", Some("abc")),
            ("authorization", "bearer abc def", Some("abc")),
            ("authorization", "Bearer  abc", None),
            ("authorization", "Bearer", None),
            ("authorization", "Basic abc", None),
            (
                "sec-websocket-protocol",
                "v5.channel.k8s.io, base64url.bearer.authorization.k8s.io.YWJj",
                Some("abc"),
            ),
            ("sec-websocket-protocol", "base64url.bearer.authorization.k8s.io.%%", None),
            ("sec-websocket-protocol", "v5.channel.k8s.io", None),
        ];
        for (name, value, want) in table {
            let mut headers = HeaderMap::new();
            headers.insert(name, value.parse().expect("a value"));
            assert_eq!(token(&headers).as_deref(), want, "{name}: {value}");
        }
    }
}
