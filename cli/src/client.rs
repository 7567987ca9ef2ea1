//! The commands' use of the crate `client`: finds a member that answers, and adds to each error
//! what the user can do.
use crate::failure::Failure;
use bytes::Bytes;
use client::refusal::RefusedToken;
use client::{ApiConnector, ApiError, Kubeconfig};
use futures::stream::{FuturesUnordered, StreamExt as _};
use https::body::{pieces, read_alone};
use hyper::body::Incoming;
use hyper::{Method, Request, Response};
use parking_lot::Mutex;
use serde_json::Value;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

#[derive(Clone)]
pub struct ApiClient {
    server: ApiConnector,
    shared: Option<Arc<ConnectionPool>>,
    /// The members that are tried if this one accepts no connection.
    others: Vec<Self>,
}

/// HTTP/2 connections that `connect` assigns round-robin.
struct ConnectionPool {
    connections: Vec<client::Connection>,
    next: AtomicUsize,
}

/// Sends one request at a time.
pub struct Connection {
    inner: client::Connection,
    target: ApiClient,
}

const NEXT_MEMBER_AFTER: std::time::Duration = std::time::Duration::from_secs(1);
const NEXT: &str = "start the cluster with `rutter up`, also with its --name if it has one, or \
     select another with --dir, --kubeconfig or $KUBECONFIG";

impl From<ApiError> for Failure {
    fn from(error: ApiError) -> Self {
        match error {
            ApiError::Config(error) => error.into(),
            ApiError::InvalidRequest(cause) if cause.is::<hyper::header::InvalidHeaderValue>() => {
                Self::new(
                    "the token has a line break, or another character that HTTP forbids",
                    "correct the token in the kubeconfig, its tokenFile or its credential plug-in",
                )
            }
            ApiError::InvalidRequest(_) => Self::new(error, "fix the server URL in the kubeconfig"),
            _ => Self::new(error, NEXT),
        }
    }
}

impl ApiClient {
    pub fn new(config: &Kubeconfig) -> Result<Self, Failure> {
        Ok(Self { server: ApiConnector::new(config.clone())?, shared: None, others: Vec::new() })
    }

    /// Like `new`. If the server is a member, the others take its place while it is down.
    pub fn of_cluster(config: &Kubeconfig) -> Result<Self, Failure> {
        let first = Self::new(config)?;
        let members = config.extensions.get(control::kubeconfig::MEMBERS).unwrap_or_default();
        let members = api::unstructured::items(members, "addresses").iter();
        let (own, others): (Vec<_>, Vec<_>) =
            members.filter_map(Value::as_str).partition(|one| *one == first.authority());
        if own.is_empty() {
            return Ok(first);
        }
        let others = others.into_iter().filter_map(|address| first.server.at(address));
        let others = others.map(|server| Self { server, ..first.clone() }).collect();
        Ok(Self { others, ..first })
    }

    /// One client for each of the other members that the kubeconfig names.
    pub fn other_members(&self) -> &[Self] {
        &self.others
    }

    /// The same server over `count` HTTP/2 connections, which all callers of `connect` share, as
    /// client-go's callers do.
    pub async fn multiplexed(mut self, count: usize) -> Result<Self, Failure> {
        self.server = self.server.with_http2();
        let mut connections = Vec::new();
        for _ in 0..count.max(1) {
            connections.push(self.server.connect().await?);
        }
        Ok(Self {
            shared: Some(Arc::new(ConnectionPool { connections, next: AtomicUsize::new(0) })),
            ..self
        })
    }

    /// Connects to the first member that answers. Attempts start one after another (RFC 8305).
    pub async fn connect(&self) -> Result<Connection, Failure> {
        let mut attempts = FuturesUnordered::new();
        let mut failure = None;
        let mut untried = std::iter::once(self).chain(&self.others);
        loop {
            attempts.extend(untried.next().map(Self::connect_here));
            match rt::timeout(NEXT_MEMBER_AFTER, attempts.next()).await {
                Some(Some(Ok(connection))) => return Ok(connection),
                Some(Some(Err(error))) => failure = failure.or(Some(error)),
                Some(None) => break,
                None => {}
            }
        }

        let failure = failure.expect("an attempt has failed");
        if self.others.is_empty() {
            return Err(failure);
        }
        let what = format!("{}, and no other member answers", failure.what);
        Err(Failure::new(what, "start the members, or check the network to them"))
    }

    /// Waits for a credential plug-in, whose time must not count against a caller's deadline.
    pub async fn await_credentials(&self) -> Result<(), Failure> {
        Ok(self.server.await_credentials().await?)
    }

    async fn connect_here(&self) -> Result<Connection, Failure> {
        let inner = if let Some(shared) = &self.shared {
            let index = shared.next.fetch_add(1, Ordering::Relaxed) % shared.connections.len();
            shared.connections[index].share().expect("the pool uses HTTP/2")
        } else {
            self.server.connect().await?
        };
        Ok(Connection { inner, target: self.clone() })
    }

    /// `host:port`, with an IPv6 address in brackets.
    pub fn authority(&self) -> String {
        self.server.authority()
    }
}

impl Connection {
    /// Sends a request and returns the streaming response, for watches.
    pub async fn open(
        &mut self,
        method: Method,
        path: &str,
        body: Option<Bytes>,
    ) -> Result<Response<Incoming>, Failure> {
        self.open_with(method, path, body, "application/json").await
    }

    async fn open_with(
        &mut self,
        method: Method,
        path: &str,
        body: Option<Bytes>,
        content_type: &str,
    ) -> Result<Response<Incoming>, Failure> {
        let mut request = Request::builder()
            .method(method)
            .header("user-agent", concat!("rutter/", env!("CARGO_PKG_VERSION")))
            .header("accept", "application/json");
        if body.is_some() {
            request = request.header("content-type", content_type);
        }
        Ok(self.inner.send(request, path, body.unwrap_or_default()).await?)
    }

    /// Sends another client's request with these credentials. The response may be an upgrade.
    pub async fn forward(
        &mut self,
        original: &Request<Bytes>,
    ) -> Result<Response<Incoming>, Failure> {
        let mut request = Request::builder().method(original.method().clone());
        for (name, value) in original.headers() {
            request = request.header(name, value);
        }
        Ok(self.inner.send(request, &original.uri().to_string(), original.body().clone()).await?)
    }

    pub fn target(&self) -> &ApiClient {
        &self.target
    }

    pub fn is_closed(&self) -> bool {
        self.inner.is_closed()
    }

    /// Sends a request and reads the whole response: its HTTP status and body.
    pub async fn call(
        &mut self,
        method: Method,
        path: &str,
        body: Option<Bytes>,
    ) -> Result<(u16, Bytes), Failure> {
        self.call_with(method, path, body, "application/json").await
    }

    /// As `call`, with another content type, for patches.
    pub async fn call_with(
        &mut self,
        method: Method,
        path: &str,
        body: Option<Bytes>,
        content_type: &str,
    ) -> Result<(u16, Bytes), Failure> {
        let response = self.open_with(method, path, body, content_type).await?;
        let status = response.status().as_u16();
        if path.contains(api::history::GROUP) {
            print_new_warnings(response.headers());
        }
        let token = RefusedToken::of(response.extensions());
        let mut whole = read_alone(pieces(response.into_body()), client::RESPONSE_BYTES_MAX)
            .await
            .map_err(|error| Failure::new(format!("cannot read the response: {error}"), NEXT))?;
        if let Some(token) = token {
            whole = token.redact(&whole);
        }
        Ok((status, whole.into()))
    }

    /// As `call`, but a JSON value in and out, and a Kubernetes `Status` becomes a failure.
    pub async fn json(
        &mut self,
        method: Method,
        path: &str,
        body: Option<&Value>,
    ) -> Result<Value, Failure> {
        let (status, bytes) =
            self.call(method, path, body.map(|body| Bytes::from(body.to_string()))).await?;
        let value = model::json::value(&bytes).unwrap_or_default();
        if status < 300 {
            return Ok(value);
        }
        let message = value
            .get("message")
            .and_then(Value::as_str)
            .map_or_else(|| format!("HTTP status {status}"), str::to_owned);
        let next = match status {
            401 | 403 => "use the kubeconfig that `rutter up` wrote",
            404 => "`rutter status` lists the members and nodes",
            409 => "`rutter status` shows the current state",
            429 | 500.. => "try again in a moment, or see `rutter status`",
            _ => "check the arguments; see `rutter help`",
        };
        Err(Failure::new(message, next))
    }
}

/// Prints each warning of the debugger once, such as the gaps of a recording.
pub(crate) fn print_new_warnings(headers: &hyper::HeaderMap) {
    static PRINTED: Mutex<BTreeSet<String>> = Mutex::new(BTreeSet::new());
    for header in headers.get_all(hyper::header::WARNING) {
        if let Some(quoted) = header.as_bytes().strip_prefix(b"299 - ")
            && let Ok(text) = serde_json::from_slice::<String>(quoted)
            && PRINTED.lock().insert(text.clone())
        {
            crate::output::remark(&crate::local_time::localize(&text));
        }
    }
}
