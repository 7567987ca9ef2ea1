//! The request of an HTTP probe or hook, with its redirects (kubelet: `probe/http`).
use crate::limits::{PROBE_BODY_MAX, PROBE_REQUESTS_MAX};
use crate::pod::spec::HttpGet;
use bytes::Bytes;
use futures::StreamExt as _;
use http_body_util::Full;
use https::body::pieces;
use https::{Protocol, Tls};
use hyper::header::{self, HeaderMap, HeaderName, HeaderValue};
use percent_encoding::{AsciiSet, CONTROLS, utf8_percent_encode};
use std::fmt;

/// The version in the `User-Agent`.
const VERSION: &str = "1.36";

/// The last response. It is a redirect only if that leads to another host, or nowhere.
pub(super) struct Response {
    pub(super) code: u16,
    /// The start of the body.
    pub(super) body: String,
    location: Option<String>,
}

#[derive(Debug, thiserror::Error)]
#[error("Get \"{url}\": {cause}")]
pub(crate) struct RequestError {
    url: String,
    cause: Cause,
}

#[derive(Debug, thiserror::Error)]
enum Cause {
    #[error(transparent)]
    Connect(#[from] std::io::Error),
    #[error(transparent)]
    Request(#[from] hyper::http::Error),
    #[error(transparent)]
    Exchange(#[from] hyper::Error),
    #[error("failed to parse Location header {0:?}")]
    Location(String),
    #[error("stopped after {PROBE_REQUESTS_MAX} redirects")]
    Redirects,
}

/// Sends the request, and follows redirects to any port of the same host. `agent` is the product in
/// the `User-Agent`.
pub(super) async fn get(
    get: &HttpGet,
    host: &str,
    port: u16,
    agent: &str,
) -> Result<Response, RequestError> {
    let slash = if get.path.starts_with('/') { "" } else { "/" };
    let tls = get.scheme.eq_ignore_ascii_case("https");
    let mut url =
        Url { tls, host: host.into(), port, path: escape(&format!("{slash}{}", get.path)) };
    let mut headers = headers(get, agent).map_err(|error| url.error(error.into()))?;
    for _ in 0..PROBE_REQUESTS_MAX {
        let response = request(&url, &headers).await.map_err(|cause| url.error(cause))?;
        let (301..=303 | 307 | 308, Some(location)) = (response.code, &response.location) else {
            return Ok(response);
        };
        let next =
            url.join(location).ok_or_else(|| url.error(Cause::Location(location.clone())))?;
        if next.host != host {
            return Ok(response);
        }
        if scheme_of(location).is_some() {
            headers.remove(header::HOST);
        }
        url = next;
    }
    Err(url.error(Cause::Redirects))
}

/// Returns the request's headers. Those of the pod replace the defaults, and an empty value removes
/// a default.
fn headers(get: &HttpGet, agent: &str) -> Result<HeaderMap, hyper::http::Error> {
    let mut headers = HeaderMap::new();
    for header in &get.http_headers {
        headers.try_append(
            HeaderName::try_from(&header.name)?,
            HeaderValue::try_from(&header.value)?,
        )?;
    }
    let agent = format!("{agent}/{VERSION}");
    let defaults =
        [(header::USER_AGENT, &*agent), (header::ACCEPT, "*/*"), (header::CONNECTION, "close")];
    for (name, default) in defaults {
        match headers.get(&name) {
            None => {
                headers.try_insert(name, HeaderValue::try_from(default)?)?;
            }
            Some(value) if value.is_empty() => {
                headers.remove(name);
            }
            Some(_) => {}
        }
    }
    Ok(headers)
}

async fn request(url: &Url, headers: &HeaderMap) -> Result<Response, Cause> {
    let mut request = hyper::Request::get(&url.path);
    if !headers.contains_key(header::HOST) {
        request = request.header(header::HOST, url.authority());
    }
    for (name, value) in headers {
        request = request.header(name, value);
    }
    let request = request.body(Full::<Bytes>::default())?;

    // Like the kubelet, accept any certificate: the address identifies the pod, and no secret is
    // sent.
    let stream = https::dial(&url.host, url.port, url.tls.then(Tls::unverified).as_ref()).await?;
    let mut sender = https::connect(stream, Protocol::Http1).await?;
    let (head, rest) = sender.send(request).await?.into_parts();

    // Read the start of the body, so that the server is not interrupted while it writes a short
    // response.
    let mut rest = pieces(rest);
    let mut body = Vec::new();
    // Only the status counts, so an error just ends the body.
    while body.len() < PROBE_BODY_MAX
        && let Some(Ok(piece)) = rest.next().await
    {
        body.extend_from_slice(&piece[..piece.len().min(PROBE_BODY_MAX - body.len())]);
    }

    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    let location = head.headers.get(header::LOCATION).filter(|value| !value.is_empty());
    Ok(Response {
        code: head.status.as_u16(),
        body: text(&body),
        location: location.map(|value| text(value.as_bytes())),
    })
}

#[derive(Clone)]
struct Url {
    tls: bool,
    /// An IPv6 address has no brackets.
    host: String,
    port: u16,
    /// The absolute path with its query.
    path: String,
}

impl Url {
    fn authority(&self) -> String {
        let Self { host, port, .. } = self;
        if host.contains(':') { format!("[{host}]:{port}") } else { format!("{host}:{port}") }
    }

    fn error(&self, cause: Cause) -> RequestError {
        RequestError { url: self.to_string(), cause }
    }

    /// Resolves a reference (RFC 3986, section 5.2). Returns `None` if it is invalid.
    fn join(&self, reference: &str) -> Option<Self> {
        let mut url = self.clone();
        let mut rest = reference;
        if let Some(scheme) = scheme_of(reference) {
            rest = &reference[scheme.len() + 1..];
            url.tls = scheme.eq_ignore_ascii_case("https");
            if !(url.tls || scheme.eq_ignore_ascii_case("http")) || !rest.starts_with("//") {
                // No host that a probe could reach.
                return Some(Self { host: String::new(), ..url });
            }
        }
        if let Some(after) = rest.strip_prefix("//") {
            let (authority, path) =
                after.split_at(after.find(['/', '?', '#']).unwrap_or(after.len()));
            let authority: hyper::http::uri::Authority = authority.parse().ok()?;
            url.host = authority.host().trim_matches(['[', ']']).into();
            url.port = authority.port_u16().unwrap_or(if url.tls { 443 } else { 80 });
            url.path = "/".into();
            rest = path;
        }

        let rest = escape(rest);
        if rest.is_empty() {
            return Some(url);
        }
        let (path, query) = rest.split_at(rest.find('?').unwrap_or(rest.len()));
        let base = url.path.split('?').next().unwrap_or_default();
        let path = match path {
            "" => base.to_owned(),
            _ if path.starts_with('/') => path.to_owned(),
            _ => format!("{}/{path}", base.rsplit_once('/').unwrap_or_default().0),
        };
        url.path = remove_dot_segments(&path) + query;
        Some(url)
    }
}

impl fmt::Display for Url {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let scheme = if self.tls { "https" } else { "http" };
        write!(f, "{scheme}://{}{}", self.authority(), self.path)
    }
}

fn scheme_of(reference: &str) -> Option<&str> {
    let (scheme, _) = reference.split_once(':')?;
    (!scheme.contains(['/', '?', '#'])).then_some(scheme)
}

fn remove_dot_segments(path: &str) -> String {
    let mut segments = Vec::new();
    for segment in path.split('/').skip(1) {
        match segment {
            "." => {}
            ".." => {
                segments.pop();
            }
            _ => segments.push(segment),
        }
    }
    if path.ends_with("/.") || path.ends_with("/..") {
        segments.push("");
    }
    format!("/{}", segments.join("/"))
}

/// Drops the fragment, and percent-encodes the bytes that a request line cannot have.
fn escape(path: &str) -> String {
    const FORBIDDEN: &AsciiSet = &CONTROLS.add(b' ').add(b'"').add(b'<').add(b'>').add(b'`');
    let without_fragment = path.split_once('#').map_or(path, |(start, _)| start);
    utf8_percent_encode(without_fragment, FORBIDDEN).to_string()
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;
    use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader};

    #[test]
    fn a_location_is_resolved_against_the_request() {
        let base = Url { tls: false, host: "h".into(), port: 8, path: "/a/b?q=/1".into() };
        for (reference, expected) in [
            ("/c d?x=1#f", "http://h:8/c%20d?x=1"),
            ("b/", "http://h:8/a/b/"),
            ("../../c/.", "http://h:8/c/"),
            ("?u=http://x", "http://h:8/a/b?u=http://x"),
            ("#f", "http://h:8/a/b?q=/1"),
            ("//h", "http://h:80/"),
            ("HTTPS://h?x", "https://h:443/?x"),
            ("http://h@[::1]:9/c", "http://[::1]:9/c"),
        ] {
            assert_eq!(base.join(reference).expect(reference).to_string(), expected);
        }
        assert_eq!(base.join("ftp://h/").expect("valid").host, "");
    }

    /// `/to/LOCATION` redirects, `/loop` redirects to itself, and other paths fail. The body is the
    /// request's head.
    async fn serve(listener: tokio::net::TcpListener) {
        while let Ok((stream, _)) = listener.accept().await {
            let mut stream = BufReader::new(stream);
            let mut head = String::new();
            while stream.read_line(&mut head).await.expect("reads") > 2 {}
            let path = head.split(' ').nth(1).expect("a path");
            let status = match path.strip_prefix("/to/").or((path == "/loop").then_some(path)) {
                Some(location) => format!("302 Found\r\nlocation: {location}"),
                None => "500 Failed".into(),
            };
            stream
                .write_all(format!("HTTP/1.1 {status}\r\n\r\n{head}").as_bytes())
                .await
                .expect("writes");
        }
    }

    #[tokio::test]
    async fn only_redirects_to_the_same_host_are_followed() {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.expect("listens");
        let port = listener.local_addr().expect("an address").port();
        rt::spawn("server", serve(listener));
        let ask = async |path: &str| {
            let headers = json!([
                {"name": "Host", "value": "web"},
                {"name": "Accept", "value": ""},
                {"name": "user-agent", "value": "own"},
            ]);
            let action = serde_json::from_value(json!({"path": path, "httpHeaders": headers}));
            get(&action.expect("an action"), "127.0.0.1", port, "kube-probe").await
        };

        let relative = ask("/to//to//bad").await.expect("a response");
        let mut lines: Vec<_> = relative.body.trim().lines().collect();
        lines.sort_unstable();
        assert_eq!(
            lines,
            ["GET /bad HTTP/1.1", "connection: close", "host: web", "user-agent: own"]
        );
        let absolute = ask(&format!("/to/http://127.0.0.1:{port}/bad")).await.expect("a response");
        assert!(absolute.body.contains("host: 127.0.0.1:"), "{}", absolute.body);
        let elsewhere = ask("/to/http://web/bad").await.expect("a response");
        assert_eq!([relative.code, absolute.code, elsewhere.code], [500, 500, 302]);
        let endless = ask("/loop").await.map(drop).expect_err("never ends").to_string();
        assert!(endless.ends_with("/loop\": stopped after 10 redirects"), "{endless}");
    }
}
