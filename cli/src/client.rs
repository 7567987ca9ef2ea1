//! The HTTPS client of the commands and benchmarks. A `Connection` sends one request at a time,
//! over its own HTTP/1.1 connection or over a shared HTTP/2 connection.
use crate::failure::Failure;
use crate::kubeconfig::Kubeconfig;
use bytes::Bytes;
use futures::stream::{FuturesUnordered, StreamExt as _};
use http_body_util::{BodyExt, Full};
use https::{Identity, Tls, Trust};
use hyper::body::Incoming;
use hyper::client::conn::{http1, http2};
use hyper::http::request::Builder;
use hyper::{Method, Request, Response, Uri};
use hyper_util::rt::{TokioExecutor, TokioIo};
use serde_json::Value;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;

/// The address and credentials of one API server.
#[derive(Clone)]
pub struct ApiClient {
    tls: Option<Tls>,
    host: String,
    port: u16,
    /// The name that the server's certificate must have.
    server_name: String,
    /// The path prefix in the server's URL, such as `/asof/48123`.
    base: String,
    token: Option<String>,
    shared: Option<Arc<ConnectionPool>>,
    /// The members that are tried if this one accepts no connection.
    others: Vec<Self>,
}

/// The parts of a kubeconfig's `server`.
struct ServerUrl {
    secure: bool,
    /// An IPv6 address has no brackets.
    host: String,
    port: u16,
    base: String,
}

impl ServerUrl {
    /// The default scheme is `https`.
    fn parse(server: &str) -> Option<Self> {
        let scheme = if server.contains("://") { "" } else { "https://" };
        let url: Uri = format!("{scheme}{server}").parse().ok()?;
        let (secure, default_port) = match url.scheme_str()? {
            "https" => (true, 443),
            "http" => (false, 80),
            _ => return None,
        };
        let host = url.host().filter(|host| !host.is_empty())?;
        // `Uri` does not tell an invalid port from a missing one.
        let port = if url.authority()?.as_str() == host { default_port } else { url.port_u16()? };
        let base = url.path().trim_end_matches('/').to_owned();
        Some(Self { secure, host: host.trim_matches(['[', ']']).to_owned(), port, base })
    }
}

/// HTTP/2 connections that `connect` assigns round-robin.
struct ConnectionPool {
    connections: Vec<http2::SendRequest<Full<Bytes>>>,
    next: AtomicUsize,
}

pub struct Connection {
    send: Sender,
    target: ApiClient,
}

enum Sender {
    Http1(http1::SendRequest<Full<Bytes>>),
    Http2(http2::SendRequest<Full<Bytes>>),
}

/// A TCP connection, with TLS or without.
trait Stream: AsyncRead + AsyncWrite + Unpin + Send {}

impl<T: AsyncRead + AsyncWrite + Unpin + Send> Stream for T {}

const NEXT_MEMBER_AFTER: std::time::Duration = std::time::Duration::from_secs(1);
const NEXT: &str =
    "start the cluster with `rutter up`, or select another with --dir, --kubeconfig or $KUBECONFIG";

impl ApiClient {
    pub fn new(config: &Kubeconfig) -> Result<Self, Failure> {
        let ServerUrl { secure, host, port, base } =
            ServerUrl::parse(&config.server).ok_or_else(|| {
                Failure::new(
                    format!("{} is not a URL such as https://HOST:PORT", config.server),
                    "fix the server URL in the kubeconfig",
                )
            })?;
        Ok(Self {
            tls: secure.then(|| tls(config)).transpose()?,
            server_name: config.server_name.clone().unwrap_or_else(|| host.clone()),
            host,
            port,
            base,
            token: config.token.clone(),
            shared: None,
            others: Vec::new(),
        })
    }

    /// Like `new`. If the server is a member, the others take its place while it is down.
    pub fn of_cluster(config: &Kubeconfig) -> Result<Self, Failure> {
        let first = Self::new(config)?;
        let (own, others): (Vec<_>, Vec<_>) =
            config.members.iter().partition(|one| **one == first.authority());
        if own.is_empty() || first.tls.is_none() {
            return Ok(first);
        }
        let client = |ServerUrl { host, port, .. }| Self {
            server_name: host.clone(),
            host,
            port,
            ..first.clone()
        };
        let others =
            others.into_iter().filter_map(|one| ServerUrl::parse(one)).map(client).collect();
        Ok(Self { others, ..first })
    }

    /// The same server over `count` HTTP/2 connections, which all callers of `connect` share, as
    /// client-go's callers do.
    pub async fn multiplexed(mut self, count: usize) -> Result<Self, Failure> {
        self.tls = self.tls.map(|tls| tls.with_protocol("h2"));
        let mut connections = Vec::new();
        for _ in 0..count.max(1) {
            let opened = http2::handshake(TokioExecutor::new(), self.dial().await?).await;
            let (send, connection) = opened.map_err(|error| self.unreachable(&error))?;
            rt::spawn("http connection", connection);
            connections.push(send);
        }
        Ok(Self {
            shared: Some(Arc::new(ConnectionPool { connections, next: AtomicUsize::new(0) })),
            ..self
        })
    }

    /// Connects to the first member that answers. Attempts start one after another (RFC 8305).
    pub async fn connect(&self) -> Result<Connection, Failure> {
        let (mut attempts, mut failure) = (FuturesUnordered::new(), None);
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

    async fn connect_here(&self) -> Result<Connection, Failure> {
        let send = if let Some(shared) = &self.shared {
            let index = shared.next.fetch_add(1, Ordering::Relaxed) % shared.connections.len();
            Sender::Http2(shared.connections[index].clone())
        } else {
            let (send, connection) = http1::handshake(self.dial().await?)
                .await
                .map_err(|error| self.unreachable(&error))?;
            // The pending request reports any connection error.
            rt::spawn("http connection", connection.with_upgrades());
            Sender::Http1(send)
        };
        Ok(Connection { send, target: self.clone() })
    }

    async fn dial(&self) -> Result<TokioIo<Box<dyn Stream>>, Failure> {
        let tcp = TcpStream::connect((self.host.as_str(), self.port))
            .await
            .map_err(|error| self.unreachable(&error))?;
        tcp.set_nodelay(true).map_err(|error| self.unreachable(&error))?;
        let Some(tls) = &self.tls else { return Ok(TokioIo::new(Box::new(tcp))) };
        let stream = tls.connect(&self.server_name, tcp).await;
        Ok(TokioIo::new(Box::new(stream.map_err(|error| self.unreachable(&error))?)))
    }

    /// `host:port`, with an IPv6 address in brackets.
    pub fn authority(&self) -> String {
        let Self { host, port, .. } = self;
        if host.contains(':') { format!("[{host}]:{port}") } else { format!("{host}:{port}") }
    }

    fn unreachable(&self, error: &dyn std::fmt::Display) -> Failure {
        Failure::new(format!("{} cannot be reached: {error}", self.authority()), NEXT)
    }
}

fn tls(config: &Kubeconfig) -> Result<Tls, Failure> {
    let trust = match &config.authority {
        _ if config.insecure => Trust::Anyone,
        Some(authority) => Trust::Authorities(authority),
        None => Trust::Nobody,
    };
    let identity = config.certificate.as_deref().zip(config.key.as_deref());
    let identity = identity.map(|(certificate, key)| Identity { certificate, key });
    Tls::new(trust, identity).map_err(|error| {
        Failure::new(
            format!("invalid certificate or key in the kubeconfig: {error}"),
            "run `rutter up` to write a new kubeconfig",
        )
    })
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
        let mut request = self
            .begin(path)
            .method(method)
            .header("user-agent", concat!("rutter/", env!("CARGO_PKG_VERSION")))
            .header("accept", "application/json");
        if body.is_some() {
            request = request.header("content-type", content_type);
        }
        self.exchange(request, body.unwrap_or_default()).await
    }

    /// Sends another client's request with these credentials. The response may be an upgrade.
    pub async fn forward(
        &mut self,
        original: &Request<Bytes>,
    ) -> Result<Response<Incoming>, Failure> {
        let mut request = self.begin(&original.uri().to_string()).method(original.method().clone());
        for (name, value) in original.headers() {
            request = request.header(name, value);
        }
        self.exchange(request, original.body().clone()).await
    }

    pub fn target(&self) -> &ApiClient {
        &self.target
    }

    pub fn is_closed(&self) -> bool {
        match &self.send {
            Sender::Http1(send) => send.is_closed(),
            Sender::Http2(send) => send.is_closed(),
        }
    }

    /// A request with the server's address and the token.
    fn begin(&self, path: &str) -> Builder {
        let (authority, base) = (self.target.authority(), &self.target.base);
        let scheme = if self.target.tls.is_some() { "https" } else { "http" };
        let request = match self.send {
            Sender::Http1(_) => {
                Request::builder().uri(format!("{base}{path}")).header("host", &authority)
            }
            Sender::Http2(_) => {
                Request::builder().uri(format!("{scheme}://{authority}{base}{path}"))
            }
        };
        match &self.target.token {
            Some(token) => request.header("authorization", format!("Bearer {token}")),
            None => request,
        }
    }

    async fn exchange(
        &mut self,
        request: Builder,
        body: Bytes,
    ) -> Result<Response<Incoming>, Failure> {
        let request = request
            .body(Full::new(body))
            .map_err(|error| Failure::new(error, "fix the server URL in the kubeconfig"))?;
        let authority = self.target.authority();
        let failed = |error: hyper::Error| {
            Failure::new(format!("the connection to {authority} failed: {error}"), NEXT)
        };
        match &mut self.send {
            Sender::Http1(send) => {
                send.ready().await.map_err(failed)?;
                send.send_request(request).await.map_err(failed)
            }
            Sender::Http2(send) => send.send_request(request).await.map_err(failed),
        }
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
        let whole =
            response.into_body().collect().await.map_err(|error| {
                Failure::new(format!("cannot read the response: {error}"), NEXT)
            })?;
        Ok((status, whole.to_bytes()))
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
        let value: Value = serde_json::from_slice(&bytes).unwrap_or_default();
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

#[cfg(test)]
mod tests {
    use super::ServerUrl;

    #[test]
    fn a_server_url_is_split_into_its_parts() {
        for (server, expected) in [
            ("https://a.test:6443/asof/7/", Some((true, "a.test", 6443, "/asof/7"))),
            ("https://[::1]", Some((true, "::1", 443, ""))),
            ("http://[::1]:8080", Some((false, "::1", 8080, ""))),
            ("a.test:6443", Some((true, "a.test", 6443, ""))),
            ("https://a.test:99999", None),
            ("https://:1", None),
            ("ftp://a.test", None),
        ] {
            let url = ServerUrl::parse(server);
            let parts = url.as_ref().map(|url| (url.secure, &*url.host, url.port, &*url.base));
            assert_eq!(parts, expected, "{server}");
        }
    }
}
