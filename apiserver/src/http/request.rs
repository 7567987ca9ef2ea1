//! Request and response types that do not depend on sockets. The HTTPS listener, the simulator and
//! tests all use them.
use crate::limits::{AGENT_BYTES_MAX, PLAIN_BYTES_MAX, WARNING_BYTES, WARNINGS_BYTES_MAX};
use api::status::{Reason, Status};
use api::user::UserInfo;
use bytes::Bytes;
use futures::future::BoxFuture;
use futures::{FutureExt as _, Stream, TryStreamExt as _};
use hyper::header::{CONTENT_TYPE, HeaderName, HeaderValue, RETRY_AFTER, USER_AGENT};
use hyper::{HeaderMap, Method, StatusCode, Uri};
use serde_json::Value;
use std::future::Future;
use std::net::IpAddr;
use std::pin::Pin;

#[derive(Clone, Debug)]
pub struct Request {
    pub method: Method,
    pub uri: Uri,
    pub headers: HeaderMap,
    pub body: Bytes,
    /// The user authenticated by the transport (client certificate), if any.
    pub user: Option<UserInfo>,
    /// The client's address; `None` for in-process requests.
    pub from: Option<IpAddr>,
}

impl Request {
    #[must_use]
    pub fn header(&self, name: HeaderName) -> Option<&str> {
        self.headers.get(name).and_then(|value| value.to_str().ok())
    }

    /// The values of a credential or impersonation header. As in Kubernetes, they may be UTF-8.
    ///
    /// # Errors
    /// 400 for invalid UTF-8: ignoring the header would run the request as another user.
    pub(crate) fn credentials(&self, name: &HeaderName) -> Result<Vec<&str>, Status> {
        let unreadable =
            |_| Status::bad_request(format!("the value of the header {name:?} is not UTF-8"));
        self.headers
            .get_all(name)
            .iter()
            .map(|value| str::from_utf8(value.as_bytes()).map_err(unreadable))
            .collect()
    }

    /// The user agent.
    #[must_use]
    pub fn agent(&self) -> &str {
        agent(self.headers.get(USER_AGENT))
    }
}

/// The user agent, truncated to `AGENT_BYTES_MAX`.
#[must_use]
pub(crate) fn agent(header: Option<&HeaderValue>) -> &str {
    let agent = header.and_then(|agent| agent.to_str().ok()).unwrap_or_default();
    agent.get(..agent.floor_char_boundary(AGENT_BYTES_MAX)).unwrap_or_default()
}

/// A request body that has not been read, because its limit depends on the handler.
pub(crate) struct PendingBody<'a>(Box<dyn FnOnce(usize) -> BodyFuture<'a> + Send + 'a>);

/// Reads a request body when it is polled.
pub(crate) type BodyFuture<'a> = BoxFuture<'a, Result<Bytes, Status>>;

impl<'a> PendingBody<'a> {
    /// `read` gets the limit in bytes, and must stop as soon as the body exceeds it.
    pub(crate) fn new<F>(read: impl FnOnce(usize) -> F + Send + 'a) -> Self
    where
        F: Future<Output = Result<Bytes, Status>> + Send + 'a,
    {
        Self(Box::new(|bytes_max| Box::pin(read(bytes_max))))
    }

    /// A body from the same process. It is in memory anyway, so only its handler limits it.
    pub(crate) fn in_process(body: BodyFuture<'a>) -> Self {
        Self(Box::new(|_| body))
    }

    pub(crate) fn read(self, bytes_max: usize) -> BodyFuture<'a> {
        (self.0)(bytes_max)
    }
}

/// The refusal of a body that is longer than `bytes_max`.
pub(crate) fn body_too_large(bytes_max: usize) -> Status {
    let reason = if bytes_max == PLAIN_BYTES_MAX { " for a body that is not stored" } else { "" };
    let message = format!("Request entity too large: limit is {bytes_max}{reason}");
    Status::new(413, Reason::RequestEntityTooLarge, message)
}

/// A streaming body: watch events, or the chunks of a long list.
pub type Chunks = Pin<Box<dyn Stream<Item = Bytes> + Send>>;

/// A body that comes from a node or another server, and can break after its head was sent. An error
/// aborts the response, so that the client cannot take a part of it for the whole.
pub type RelayedChunks = Pin<Box<dyn Stream<Item = std::io::Result<Bytes>> + Send>>;

/// Passes `chunks` on until `interrupted` returns, and then fails with `reason`.
pub(crate) fn fail_when(
    chunks: RelayedChunks,
    interrupted: impl Future<Output = ()> + Send + 'static,
    reason: &'static str,
) -> RelayedChunks {
    let open = (chunks, Box::pin(interrupted));
    Box::pin(futures::stream::try_unfold(open, move |(mut chunks, mut interrupted)| async move {
        let failure = interrupted.as_mut().map(|()| Err(std::io::Error::other(reason)));
        let chunk = rt::race(failure, chunks.try_next()).await?;
        Ok(chunk.map(|chunk| (chunk, (chunks, interrupted))))
    }))
}

/// Takes over the connection after an HTTP upgrade.
pub type Upgrade =
    Box<dyn FnOnce(Box<dyn Duplex>) -> Pin<Box<dyn Future<Output = ()> + Send>> + Send>;

/// A bidirectional byte stream.
pub trait Duplex: tokio::io::AsyncRead + tokio::io::AsyncWrite + Send + Unpin {}
impl<T: tokio::io::AsyncRead + tokio::io::AsyncWrite + Send + Unpin> Duplex for T {}

/// The body of a response.
pub enum Content {
    Whole(Bytes),
    Chunks(Chunks),
    Relayed(RelayedChunks),
    Upgrade(Upgrade),
}

pub struct Response {
    pub code: StatusCode,
    pub headers: HeaderMap,
    pub content: Content,
}

pub(crate) const JSON: HeaderValue = HeaderValue::from_static("application/json");
pub(crate) const PROTOBUF: HeaderValue =
    HeaderValue::from_static("application/vnd.kubernetes.protobuf");
pub(crate) const PROTOBUF_WATCH: HeaderValue =
    HeaderValue::from_static("application/vnd.kubernetes.protobuf;stream=watch");
pub(crate) const YAML: HeaderValue = HeaderValue::from_static("application/yaml");
pub(crate) const TEXT: HeaderValue = HeaderValue::from_static("text/plain; charset=utf-8");

impl Response {
    #[must_use]
    pub fn new(code: u16, media_type: HeaderValue, content: Content) -> Self {
        let mut headers = HeaderMap::with_capacity(8);
        headers.insert(CONTENT_TYPE, media_type);
        let code = StatusCode::from_u16(code).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR);
        Self { code, headers, content }
    }

    #[must_use]
    pub fn json(code: u16, body: impl Into<Bytes>) -> Self {
        Self::new(code, JSON, Content::Whole(body.into()))
    }

    #[must_use]
    pub fn protobuf(code: u16, body: impl Into<Bytes>) -> Self {
        Self::new(code, PROTOBUF, Content::Whole(body.into()))
    }

    #[must_use]
    pub fn value(code: u16, value: &Value) -> Self {
        if value["kind"] == "Status" && value["apiVersion"] == "v1" {
            return Self::json(code, Bytes::from(api::status::ordered_json(value) + "\n"));
        }
        Self::json(code, json_line(value))
    }

    #[must_use]
    pub fn text(code: u16, body: impl Into<Bytes>) -> Self {
        Self::new(code, TEXT, Content::Whole(body.into()))
    }

    /// The response of Go's HTTP mux for an unknown path.
    #[must_use]
    pub(crate) fn page_not_found() -> Self {
        Self::text(404, "404 page not found\n")
    }

    #[must_use]
    pub(crate) fn with(mut self, name: HeaderName, value: &str) -> Self {
        // Text taken from an object may be invalid in a header; omit the header then.
        if let Ok(value) = HeaderValue::from_str(value) {
            self.headers.append(name, value);
        }
        self
    }

    /// The texts that `warn` has added. Their quoting is that of JSON.
    pub fn warnings(&self) -> impl Iterator<Item = String> {
        let headers = self.headers.get_all(hyper::header::WARNING).iter();
        // This server has written the headers, and a lost warning changes no result.
        headers.filter_map(|header| {
            serde_json::from_slice(header.as_bytes().strip_prefix(b"299 - ")?).ok()
        })
    }

    /// Adds a `Warning` header (RFC 7234, code 299) for each text, up to `WARNINGS_BYTES_MAX`.
    #[must_use]
    pub fn warn(mut self, warnings: &[String]) -> Self {
        let had: usize =
            self.headers.get_all(hyper::header::WARNING).iter().map(HeaderValue::len).sum();
        let short = warnings.iter().map(String::len).sum::<usize>() > WARNINGS_BYTES_MAX;
        let mut remaining = WARNINGS_BYTES_MAX.saturating_sub(had);
        for warning in warnings {
            let mut end = if short { warning.len().min(WARNING_BYTES) } else { warning.len() };
            while !warning.is_char_boundary(end) {
                end -= 1;
            }
            let warning = &warning[..end];
            remaining = match remaining.checked_sub(warning.len()) {
                Some(left) => left,
                None => break,
            };
            let quoted = warning.replace('\\', "\\\\").replace('"', "\\\"");
            self = self.with(hyper::header::WARNING, &format!("299 - \"{quoted}\""));
        }
        self
    }
}

impl From<Status> for Response {
    fn from(status: Status) -> Self {
        let response = Self::value(status.code, &status.to_value());
        if status.retry_after_seconds == 0 {
            return response;
        }
        response.with(RETRY_AFTER, &status.retry_after_seconds.to_string())
    }
}

/// Serializes JSON with a trailing newline, as Kubernetes does.
#[must_use]
pub(crate) fn json_line(value: &Value) -> Bytes {
    // A value holds only strings as keys, so this cannot fail.
    let mut text = serde_json::to_vec(value).unwrap_or_default();
    text.push(b'\n');
    text.into()
}
