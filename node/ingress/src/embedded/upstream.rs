//! The connections to one endpoint: a pool for HTTP/1.1, or shared connections for HTTP/2.
use crate::limits::{
    CONNECT_TIMEOUT, IDLE_CONNECTIONS_MAX, IDLE_TIMEOUT, PRESENCE_CHECK_AFTER, SILENT_ENDPOINT_REST,
};
use bytes::Bytes;
use http_body_util::{Either, Full};
use https::body::Relayed;
use https::{Protocol, Sender};
use hyper::body::Incoming;
use hyper::client::conn::TrySendError;
use hyper::{Request, Response};
use parking_lot::Mutex;
use std::collections::VecDeque;
use std::io::ErrorKind;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

/// Requests on one HTTP/2 connection. Servers should allow as many (RFC 9113, section 6.5.2).
const STREAMS_MAX: u32 = 100;
/// Bytes of an HTTP/2 response that may wait for a slow client. The connection's window is larger
/// than those of all its streams together, so such clients cannot delay others.
const STREAM_WINDOW: u32 = 256 * 1024;

/// A body that is passed on, or one that the proxy made.
pub(super) type ProxyBody = Either<Relayed<Incoming>, Full<Bytes>>;
type ConnectError = Box<dyn std::error::Error + Send + Sync>;

#[derive(Debug)]
pub(super) struct EndpointPool {
    pub(super) address: SocketAddr,
    pub(super) http2: bool,
    /// Each connection with the time of its last use, oldest first.
    idle: Mutex<VecDeque<(rt::Instant, Sender<ProxyBody>)>>,
    /// Each request in flight holds one reference.
    shared: tokio::sync::Mutex<Vec<Arc<Sender<ProxyBody>>>>,
    presence: Mutex<Presence>,
    /// Locked while a connection tests the presence, so that the waiting requests share one test.
    testing: tokio::sync::Mutex<()>,
}

/// When the endpoint's machine has last shown that it is there, or that it is not.
#[derive(Clone, Copy, Debug, Default)]
enum Presence {
    #[default]
    Unknown,
    Heard(rt::Instant),
    Silent(rt::Instant),
}

/// The use of a connection for one request.
pub(super) enum UpstreamConnection {
    Http1(Sender<ProxyBody>, Arc<EndpointPool>),
    Http2(Arc<Sender<ProxyBody>>),
}

impl EndpointPool {
    pub(super) fn new(address: SocketAddr, http2: bool) -> Arc<Self> {
        Arc::new(Self {
            address,
            http2,
            idle: Mutex::default(),
            shared: Vec::new().into(),
            presence: Mutex::default(),
            testing: ().into(),
        })
    }

    /// Whether a recent connection has got no answer at all, as from a machine that has died.
    pub(super) fn is_silent(&self) -> bool {
        let presence = *self.presence.lock();
        matches!(presence, Presence::Silent(at) if rt::now().since(at) < SILENT_ENDPOINT_REST)
    }

    pub(super) fn note_answer(&self) {
        *self.presence.lock() = Presence::Heard(rt::now());
    }

    /// Returns when the endpoint turns out to be silent. A dead machine closes no connection, so a
    /// request on an open one would wait for minutes.
    pub(super) async fn silence(&self) {
        let mut pause = PRESENCE_CHECK_AFTER;
        loop {
            rt::sleep(pause).await;
            let _turn = self.testing.lock().await;
            let presence = *self.presence.lock();
            let is_heard = matches!(presence, Presence::Heard(at) if rt::now().since(at) < pause);
            if !is_heard && !self.is_silent() {
                let connecting = tokio::net::TcpStream::connect(self.address);
                match rt::timeout(CONNECT_TIMEOUT, connecting).await {
                    Some(Err(error)) if error.kind() == ErrorKind::HostUnreachable => {
                        self.note_silence();
                    }
                    // A server that stops refuses connections while it ends its requests.
                    Some(_) => self.note_answer(),
                    None => self.note_silence(),
                }
            }
            if self.is_silent() {
                return;
            }
            pause *= 2;
        }
    }

    fn note_silence(&self) {
        *self.presence.lock() = Presence::Silent(rt::now());
    }

    /// Returns a connection that has been idle for less than `idle_max`, or a new one.
    pub(super) async fn connection(
        self: Arc<Self>,
        idle_max: Duration,
    ) -> Result<UpstreamConnection, ConnectError> {
        match self.take_idle(idle_max) {
            Some(sender) => Ok(UpstreamConnection::Http1(sender, self)),
            // The box keeps the handshakes out of the future of every request.
            None => {
                let connected =
                    Box::pin(rt::timeout(CONNECT_TIMEOUT, self.clone().connect())).await;
                if connected.is_none() {
                    self.note_silence();
                }
                connected.ok_or("connection timed out")?
            }
        }
    }

    fn take_idle(&self, idle_max: Duration) -> Option<Sender<ProxyBody>> {
        let now = rt::now();
        let mut idle = self.idle.lock();
        while idle
            .front()
            .is_some_and(|(used, sender)| sender.is_closed() || now.since(*used) > IDLE_TIMEOUT)
        {
            idle.pop_front();
        }
        // A connection is ready only when both bodies of its last exchange have ended.
        let newest = idle
            .iter()
            .rposition(|(used, sender)| sender.is_ready() && now.since(*used) < idle_max)?;
        idle.remove(newest).map(|(_, sender)| sender)
    }

    async fn connect(self: Arc<Self>) -> Result<UpstreamConnection, ConnectError> {
        if !self.http2 {
            let sender = self.open(Protocol::Http1).await?;
            return Ok(UpstreamConnection::Http1(sender, self));
        }
        let mut shared = self.shared.lock().await;
        shared.retain(|sender| !sender.is_closed());
        if let Some(sender) =
            shared.iter().find(|sender| Arc::strong_count(sender) <= STREAMS_MAX as usize)
        {
            return Ok(UpstreamConnection::Http2(sender.clone()));
        }
        let protocol = Protocol::Http2Windowed {
            stream_bytes: STREAM_WINDOW,
            connection_bytes: 2 * STREAMS_MAX * STREAM_WINDOW,
        };
        let sender = Arc::new(self.open(protocol).await?);
        shared.push(sender.clone());
        Ok(UpstreamConnection::Http2(sender))
    }

    async fn open(&self, protocol: Protocol) -> Result<Sender<ProxyBody>, ConnectError> {
        let stream = https::dial(&self.address.ip().to_string(), self.address.port(), None).await?;
        Ok(https::connect(stream, protocol).await?)
    }
}

impl UpstreamConnection {
    /// The error contains the request if no part of it was sent.
    pub(super) async fn send(
        &mut self,
        request: Request<ProxyBody>,
    ) -> Result<Response<Incoming>, Box<TrySendError<Request<ProxyBody>>>> {
        match self {
            Self::Http1(sender, _) => sender.try_send(request).await,
            Self::Http2(sender) => sender.share().expect("it is HTTP/2").try_send(request).await,
        }
    }

    /// Returns the connection to its pool.
    pub(super) fn release(self) {
        if let Self::Http1(sender, pool) = self
            && !sender.is_closed()
        {
            let now = rt::now();
            let mut idle = pool.idle.lock();
            if idle.len() == IDLE_CONNECTIONS_MAX {
                idle.pop_front();
            }
            idle.push_back((now, sender));
        }
    }
}
