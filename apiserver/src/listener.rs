//! The HTTPS listener: HTTP/1.1 and HTTP/2 on one port. It verifies client certificates, limits
//! request sizes and times, and passes each request to `ApiServer`.
mod coalesce;
mod request_body;
mod unread;

use crate::authentication::x509;
use crate::http::request::{
    Chunks, Content, Duplex, PendingBody, RelayedChunks, Request, Response,
};
use crate::limits::holder::Holder;
use crate::limits::{
    ANONYMOUS_DISCARD_BYTES_MAX, ANONYMOUS_DISCARD_TIMEOUT, DISCARD_BYTES_MAX, DISCARD_TIMEOUT,
    HANDSHAKE_TIMEOUT, HEADER_BYTES_MAX, HEADER_READ_TIMEOUT, IDLE_TIMEOUT, SHUTDOWN_MAX,
    STREAMS_MAX,
};
use crate::listener::unread::{UnreadBodies, UnreadBody};
use crate::metrics::monitored::CLIENT_CERTIFICATE_LIFETIME;
use crate::server::ApiServer;
use api::user::UserInfo;
use bytes::Bytes;
use consensus::Freshness;
use futures::future::{BoxFuture, Either, select};
use https::body::Share;
use hyper::StatusCode;
use hyper::body::{Body, Frame, Incoming, SizeHint};
use hyper::header::{AUTHORIZATION, CACHE_CONTROL, HeaderValue};
use hyper_util::rt::{TokioIo, TokioTimer};
use hyper_util::server::conn::auto;
use model::revision::Millis;
use parking_lot::Mutex;
use rt::IgnoreError as _;
use rt::fair::{Busy, Slot, Slots};
use rustls::crypto::{CryptoProvider, ring};
use rustls::server::WebPkiClientVerifier;
use rustls::{RootCertStore, ServerConfig};
use rustls_pki_types::pem::PemObject;
use rustls_pki_types::{CertificateDer, PrivateKeyDer};
use std::convert::Infallible;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::task::{Context, Poll};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{Notify, mpsc};
use tokio_rustls::TlsAcceptor;

/// The serving certificate, its key and the client CA, all PEM.
#[derive(Clone, Debug)]
pub struct ServerIdentity {
    /// The serving certificate, followed by any intermediates.
    pub chain: Vec<u8>,
    pub key: Vec<u8>,
    /// The authority that signs client certificates.
    pub client_authority: Vec<u8>,
}

/// Why the server does not start.
#[derive(Debug, thiserror::Error)]
pub enum HttpError {
    /// The address cannot be listened on.
    #[error("cannot listen on {0}: {1}; is another server running there?")]
    Listen(SocketAddr, std::io::Error),
    /// A certificate or key is invalid.
    #[error("the API server's certificates are not usable: {part}: {source}")]
    Certificate { part: &'static str, source: Box<dyn std::error::Error + Send + Sync> },
}

/// A listening server.
pub struct HttpServer {
    address: SocketAddr,
    stop: Arc<Notify>,
    done: rt::JoinHandle<()>,
    api: ApiServer,
    listener: Listener,
}

/// The TLS settings and the connections of a running server. Clones share them.
#[derive(Clone)]
pub struct Listener {
    acceptor: Arc<Mutex<TlsAcceptor>>,
    connections: Slots<Holder>,
}

impl Listener {
    /// Uses `identity` for new connections.
    ///
    /// # Errors
    /// If the certificates are not usable. The old ones then stay.
    pub fn replace_identity(&self, identity: &ServerIdentity) -> Result<(), HttpError> {
        let acceptor = Arc::new(server_config(identity)?).into();
        *self.acceptor.lock() = acceptor;
        Ok(())
    }

    /// Closes all connections with their requests and streams, so that clients authenticate again.
    pub fn close_connections(&self) {
        self.connections.evict_all();
    }
}

impl HttpServer {
    /// Listens on `address` and serves `api` until `stop`.
    ///
    /// # Errors
    /// If the address is taken or the certificates are not usable.
    pub fn start(
        address: SocketAddr,
        identity: &ServerIdentity,
        api: ApiServer,
    ) -> BoxFuture<'_, Result<Self, HttpError>> {
        Box::pin(async move {
            let acceptor = TlsAcceptor::from(Arc::new(server_config(identity)?));
            let socket = TcpListener::bind(address)
                .await
                .map_err(|error| HttpError::Listen(address, error))?;
            let address = socket.local_addr().map_err(|error| HttpError::Listen(address, error))?;
            let connections =
                Slots::new(api.state().config.connections_max.min(files_for_connections()));
            let listener = Listener { acceptor: Arc::new(Mutex::new(acceptor)), connections };
            let stop = Arc::new(Notify::new());
            let done = rt::spawn(
                "apiserver accepts",
                accept(socket, listener.clone(), stop.clone(), api.clone()),
            );
            Ok(Self { address, stop, done, api, listener })
        })
    }

    #[must_use]
    pub fn listener(&self) -> Listener {
        self.listener.clone()
    }

    /// The bound address, with the actual port if port 0 was requested.
    #[must_use]
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// Stops accepting, ends watches and streams, and waits up to `SHUTDOWN_MAX` for requests in
    /// flight.
    pub async fn stop(self) {
        self.stop.notify_one();
        self.api.end_streams();
        self.done.await.ignore_error("a task that panicked has nothing left to wait for");
    }
}

fn server_config(identity: &ServerIdentity) -> Result<ServerConfig, HttpError> {
    // The parser's error would quote a line, which may be a whole key.
    const NOT_PEM: &str = "it is not valid PEM";
    let bad = |part, source| HttpError::Certificate { part, source };
    let certificates = |pem: &[u8], what| {
        let list: Result<Vec<CertificateDer<'static>>, _> =
            CertificateDer::pem_slice_iter(pem).collect();
        list.map_err(|_| bad(what, NOT_PEM.into()))
    };
    let provider = Arc::new(crypto_provider());
    let mut roots = RootCertStore::empty();
    for certificate in certificates(&identity.client_authority, "client authority")? {
        roots.add(certificate).map_err(|error| bad("client authority", error.into()))?;
    }
    let verifier = WebPkiClientVerifier::builder_with_provider(Arc::new(roots), provider.clone())
        .allow_unauthenticated()
        .build()
        .map_err(|error| bad("client authority", error.into()))?;
    let key =
        PrivateKeyDer::from_pem_slice(&identity.key).map_err(|_| bad("key", NOT_PEM.into()))?;
    let mut config = ServerConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()
        .map_err(|error| bad("TLS versions", error.into()))?
        .with_client_cert_verifier(verifier)
        .with_single_cert(certificates(&identity.chain, "chain")?, key)
        .map_err(|error| bad("chain and key", error.into()))?;
    config.alpn_protocols = vec![b"h2".to_vec(), b"http/1.1".to_vec()];
    Ok(config)
}

/// The client chooses the key exchange, and one with P-384 would occupy a thread for more than ten
/// turns. Every client has P-256 (RFC 8446, section 9.1), which the certificates use too.
fn crypto_provider() -> CryptoProvider {
    let kx_groups = vec![ring::kx_group::X25519, ring::kx_group::SECP256R1];
    CryptoProvider { kx_groups, ..CryptoProvider::clone(&https::PROVIDER) }
}

/// Runs hyper's tasks on `rt`.
#[derive(Clone)]
struct RtExecutor;

impl<F> hyper::rt::Executor<F> for RtExecutor
where
    F: Future<Output: Send + 'static> + Send + 'static,
{
    fn execute(&self, future: F) {
        // hyper's tasks are detached.
        drop(rt::spawn("apiserver stream", future));
    }
}

async fn accept(listener: TcpListener, shared: Listener, stop: Arc<Notify>, api: ApiServer) {
    let Listener { acceptor, connections: slots } = shared;
    // Each connection has a sender until it closes.
    let (open, mut all_closed) = mpsc::channel::<()>(1);
    loop {
        let stopped = std::pin::pin!(stop.notified());
        let accepted = match select(stopped, std::pin::pin!(listener.accept())).await {
            Either::Left(_) => break,
            Either::Right((accepted, _)) => accepted,
        };
        match accepted {
            Ok((socket, peer)) => {
                let Some(slot) = slots.acquire_provisional(Holder::of(None, Some(peer.ip())))
                else {
                    tracing::debug!(%peer, "all connections are busy; closing the new one");
                    continue;
                };
                let client =
                    Client { peer, user: None, certificate_expiry: None, slot: slot.clone() };
                let acceptor = acceptor.lock().clone();
                let serving = Box::pin(connection(socket, client, acceptor, api.clone()));
                let open = open.clone();
                rt::spawn("apiserver connection", async move {
                    if slot.run(serving).await.is_none() {
                        tracing::debug!(
                            %peer, "closed a connection because a new one took its slot"
                        );
                    }
                    drop(open);
                });
            }
            Err(error) => {
                // Most likely out of file descriptors: pause so that some connections can close.
                tracing::warn!(%error, "cannot accept a connection; retrying");
                rt::sleep(std::time::Duration::from_millis(50)).await;
            }
        }
    }
    // Refuse new connections instead of leaving them in the backlog.
    drop(listener);
    drop(open);
    if rt::timeout(SHUTDOWN_MAX, all_closed.recv()).await.is_none() {
        tracing::info!("the API server stopped before all requests had finished");
    }
}

/// How many file descriptors connections may use. Without a reserve, one client could keep the
/// server from accepting others, and the log from opening its next segment.
fn files_for_connections() -> usize {
    rt::process::open_file_limit().map_or(usize::MAX, |files| files - files / 4)
}

/// The other end of a connection.
#[derive(Clone)]
struct Client {
    peer: SocketAddr,
    /// The user of the client certificate.
    user: Option<UserInfo>,
    certificate_expiry: Option<Millis>,
    /// It is busy while a request is open, once the connection has had a user.
    slot: Slot<Holder>,
}

async fn connection(socket: TcpStream, mut client: Client, acceptor: TlsAcceptor, api: ApiServer) {
    let peer = client.peer;
    socket.set_nodelay(true).ignore_error("Nagle's algorithm only delays small responses");
    let mut pace = api.state().turns.pace(Holder::of(None, Some(peer.ip())));
    let handshake = async {
        // The answer to the client's first message takes as long as a turn of a list.
        socket.readable().await?;
        pace.step().await;
        acceptor.accept(socket).await
    };
    let stream = match rt::timeout(HANDSHAKE_TIMEOUT, handshake).await {
        Some(Ok(stream)) => stream,
        Some(Err(error)) => return tracing::debug!(%peer, %error, "TLS handshake failed"),
        None => return tracing::debug!(%peer, "TLS handshake timed out"),
    };
    if let Some(certificate) = stream.get_ref().1.peer_certificates().and_then(<[_]>::first) {
        client.user = x509::user(certificate);
        client.certificate_expiry = x509::expiry(certificate);
    }
    if stream.get_ref().1.alpn_protocol() != Some(b"h2") {
        return serve_http(Box::new(stream), client, &api).await;
    }
    if let Err(error) =
        coalesce::run(stream, |stream| serve_http(Box::new(stream), client, &api)).await
    {
        tracing::debug!(%peer, %error, "connection ended");
    }
}

/// Serves one connection until the client closes it, the server stops, or it is idle for too long.
async fn serve_http(stream: Box<dyn Duplex>, client: Client, api: &ApiServer) {
    let peer = client.peer;
    let sampling = sample_certificate(api, client.certificate_expiry);
    let activity = Arc::new(ConnectionActivity::default());
    let server = api.clone();
    let counted = activity.clone();
    let share = Share::of_slot(client.slot.clone(), api.state().config.buffered_bytes_max);
    let unread_bodies = UnreadBodies::new(share);
    let stream = unread_bodies.meter(stream);
    let service = hyper::service::service_fn(move |request: hyper::Request<Incoming>| {
        let api = server.clone();
        let client = client.clone();
        let open = (counted.open(), client.slot.busy());
        let unread = (!request.body().is_end_stream()).then(|| unread_bodies.add());
        let unread_bodies = unread_bodies.clone();
        let activity = counted.clone();
        // hyper reserves memory for this future for the life of the connection or stream. A box is
        // freed with the response.
        Box::pin(async move {
            let response = serve(&api, client, request, unread).await;
            if response.status() == StatusCode::SWITCHING_PROTOCOLS {
                unread_bodies.note_upgrade();
            }
            // Clients keep a connection for as long as it works. Only a new one can reach another
            // member through a load balancer or the Service `kubernetes`.
            if response.status() == StatusCode::SERVICE_UNAVAILABLE
                && matches!(api.state().member().freshness(), Freshness::Stale(_))
            {
                activity.must_close.notify_one();
            }
            Ok::<_, Infallible>(response.map(|content| TrackedBody { content, open }))
        })
    });
    let mut builder = auto::Builder::new(RtExecutor);
    builder
        .http1()
        .timer(TokioTimer::new())
        .header_read_timeout(HEADER_READ_TIMEOUT)
        .max_buf_size(HEADER_BYTES_MAX);
    builder.http2().timer(TokioTimer::new()).max_concurrent_streams(STREAMS_MAX);
    builder.http2().max_header_list_size(u32::try_from(HEADER_BYTES_MAX).unwrap_or(u32::MAX));
    let mut serving =
        std::pin::pin!(builder.serve_connection_with_upgrades(TokioIo::new(stream), service));
    let stopped = std::pin::pin!(rt::race(api.state().stopped(), activity.must_close.notified()));
    let idle = std::pin::pin!(rt::race(activity.idle(), sampling));
    let mut done = match select(serving.as_mut(), select(stopped, idle)).await {
        Either::Left((done, _)) => Some(done),
        Either::Right(_) => None,
    };
    if done.is_none() {
        serving.as_mut().graceful_shutdown();
    }
    // Finish open requests, but do not wait for an idle client to close the connection.
    while done.is_none() {
        done = rt::timeout(SHUTDOWN_MAX, serving.as_mut()).await;
        if done.is_none() && activity.open_requests() == 0 {
            return tracing::debug!(%peer, "an idle connection was closed");
        }
    }
    if let Some(Err(error)) = done {
        tracing::debug!(%peer, %error, "connection ended");
    }
}

/// Reports how long the client's certificate is still valid, and never returns. It does so again
/// and again, because a client can keep a connection until its certificate has expired.
async fn sample_certificate(api: &ApiServer, expiry: Option<Millis>) {
    let Some(expiry) = expiry else { return std::future::pending().await };
    let series = api.state().member().monitor().series(&CLIENT_CERTIFICATE_LIFETIME, &[]);
    loop {
        series.observe(expiry.since(rt::wall()));
        rt::sleep(crate::limits::CERTIFICATE_SAMPLE_PAUSE).await;
    }
}

/// Counts a connection's total and open requests.
#[derive(Default)]
struct ConnectionActivity {
    requests: AtomicU64,
    open: Arc<()>,
    /// Closes the connection after its open requests.
    must_close: Notify,
}

impl ConnectionActivity {
    /// Counts a request, which is open until the result is dropped.
    fn open(&self) -> Arc<()> {
        self.requests.fetch_add(1, Ordering::Relaxed);
        self.open.clone()
    }

    /// How many requests are open.
    fn open_requests(&self) -> usize {
        Arc::strong_count(&self.open) - 1
    }

    /// Returns when the connection has been idle for too long. The timeout is shorter before the
    /// first request.
    async fn idle(&self) {
        let mut timeout = HEADER_READ_TIMEOUT;
        loop {
            let before = self.requests.load(Ordering::Relaxed);
            rt::sleep(timeout).await;
            if self.open_requests() == 0 && self.requests.load(Ordering::Relaxed) == before {
                return;
            }
            timeout = IDLE_TIMEOUT;
        }
    }
}

async fn serve(
    api: &ApiServer,
    client: Client,
    mut incoming: hyper::Request<Incoming>,
    mut unread: Option<UnreadBody>,
) -> hyper::Response<BodyContent> {
    let Client { peer, user, slot, .. } = client;
    let upgrade = incoming
        .headers()
        .contains_key(hyper::header::UPGRADE)
        .then(|| (hyper::upgrade::on(&mut incoming), slot.clone()));
    let (head, mut body) = incoming.into_parts();
    let method = head.method;
    let uri = head.uri;
    let headers = head.headers;
    let no_credentials = user.is_none() && !headers.contains_key(AUTHORIZATION);
    let request = Request { method, uri, headers, body: Bytes::new(), user, from: Some(peer.ip()) };

    let share = Share::of_slot(slot.clone(), api.state().config.buffered_bytes_max);
    let pending = PendingBody::new(|bytes_max| {
        // From here on, the reader counts the bytes.
        drop(unread.take());
        request_body::read(&mut body, bytes_max, &share)
    });
    let response = api.handle_on(Some(&slot), request, pending).await;
    drop(unread);

    if !body.is_end_stream() {
        // Unauthenticated clients get tighter limits.
        let unknown = no_credentials || response.code == StatusCode::UNAUTHORIZED;
        let (bytes_max, time_max) = if unknown {
            (ANONYMOUS_DISCARD_BYTES_MAX, ANONYMOUS_DISCARD_TIMEOUT)
        } else {
            (DISCARD_BYTES_MAX, DISCARD_TIMEOUT)
        };
        request_body::discard(body, bytes_max, time_max).await;
    }
    to_hyper_response(response, upgrade)
}

fn to_hyper_response(
    response: Response,
    upgrade: Option<(hyper::upgrade::OnUpgrade, Slot<Holder>)>,
) -> hyper::Response<BodyContent> {
    let Response { code, mut headers, content } = response;
    headers.entry(CACHE_CONTROL).or_insert(HeaderValue::from_static("no-cache, private"));
    let body = match content {
        Content::Whole(bytes) => BodyContent::Whole(Some(bytes)),
        Content::Chunks(chunks) => BodyContent::Chunks(chunks),
        Content::Relayed(chunks) => BodyContent::Relayed(chunks),
        Content::Upgrade(run) => {
            if let Some((upgrade, slot)) = upgrade {
                // The stream outlives the connection's task, and keeps its slot.
                let busy = slot.busy();
                rt::spawn("apiserver stream", async move {
                    let _busy = busy;
                    match upgrade.await {
                        Ok(upgraded) => {
                            slot.run(run(Box::new(TokioIo::new(upgraded)))).await;
                        }
                        Err(error) => tracing::debug!(%error, "connection upgrade failed"),
                    }
                });
            }
            BodyContent::Whole(None)
        }
    };
    let mut response = hyper::Response::new(body);
    *response.status_mut() = code;
    *response.headers_mut() = headers;
    response
}

/// A response body, complete or streaming.
enum BodyContent {
    Whole(Option<Bytes>),
    Chunks(Chunks),
    Relayed(RelayedChunks),
}

/// A response body that counts its request as open until it is dropped.
struct TrackedBody {
    content: BodyContent,
    #[expect(dead_code, reason = "held until the body is dropped")]
    open: (Arc<()>, Busy<Holder>),
}

impl Body for TrackedBody {
    type Data = Bytes;
    type Error = std::io::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Self::Error>>> {
        match &mut self.content {
            BodyContent::Whole(bytes) => Poll::Ready(
                bytes.take().filter(|bytes| !bytes.is_empty()).map(|bytes| Ok(Frame::data(bytes))),
            ),
            BodyContent::Chunks(chunks) => chunks
                .as_mut()
                .poll_next(context)
                .map(|chunk| chunk.map(|bytes| Ok(Frame::data(bytes)))),
            // After an error, HTTP/2 resets the stream, and HTTP/1.1 omits the last chunk.
            BodyContent::Relayed(chunks) => chunks.as_mut().poll_next(context).map_ok(Frame::data),
        }
    }

    fn is_end_stream(&self) -> bool {
        matches!(
            &self.content, BodyContent::Whole(bytes) if bytes.as_ref().is_none_or(Bytes::is_empty)
        )
    }

    fn size_hint(&self) -> SizeHint {
        match &self.content {
            BodyContent::Whole(bytes) => {
                SizeHint::with_exact(bytes.as_ref().map_or(0, |bytes| bytes.len() as u64))
            }
            BodyContent::Chunks(_) | BodyContent::Relayed(_) => SizeHint::default(),
        }
    }
}
