//! The default ingress proxy, built on hyper and rustls. A new configuration replaces one pointer,
//! so no connection notices a change.
//!
//! When all connections are in use, it closes one of the address that has most, an idle one first.
//! Over HTTP/2, an address gets 429 beyond its share of the requests in flight. Each attempt of a
//! request uses the newest endpoints. A `Host` that is not a name or an address with a numeric port
//! gets 400.
mod client;
mod forward;
mod headers;
mod routing;
mod upstream;

use super::config::{ListenAddresses, ProxyConfig};
use super::limits::{CONNECTIONS_MAX, HEAD_BYTES_MAX, IDLE_TIMEOUT, RETRY_FIRST};
use super::{IngressProxy, ProxyError, RequestCounts};
use client::{ClientState, ClientStream};
use futures::StreamExt as _;
use futures::future::{BoxFuture, Either, select};
use futures::stream::FuturesUnordered;
use hyper::header::{CONNECTION, HeaderValue};
use hyper::{Request, StatusCode, Version};
use hyper_util::rt::{TokioExecutor, TokioIo};
use hyper_util::server::conn::auto;
use routing::Router;
use rt::IgnoreError as _;
use rt::fair::{Slots, address_holder};
use std::collections::BTreeMap;
use std::convert::Infallible;
use std::net::SocketAddr;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpListener, TcpSocket};
use tokio::sync::watch;
use tokio_rustls::TlsAcceptor;

/// How long a stopping proxy keeps idle connections. A busy client meanwhile gets
/// `Connection: close` with a response, so it does not send a request into a closing connection.
const DRAIN_DELAY: Duration = Duration::from_secs(1);

/// The proxy inside the `rutter` binary.
pub struct EmbeddedProxy {
    listen: ListenAddresses,
    listening: AtomicBool,
    server: Arc<ProxyServer>,
}

struct ProxyServer {
    router: Arc<Router>,
    tls: TlsAcceptor,
    http: auto::Builder<TokioExecutor>,
    connections: Slots,
    /// The requests over HTTP/2, each of which may need a connection to an endpoint. A request
    /// that loses its slot goes on.
    streams: Slots,
    /// Each connection of a client holds a receiver.
    open: watch::Sender<()>,
    stopping: watch::Sender<bool>,
}

impl EmbeddedProxy {
    /// Creates a proxy without routes.
    ///
    /// # Errors
    /// If the default certificate cannot be generated.
    pub fn new(listen: ListenAddresses) -> Result<Self, ProxyError> {
        let router = Arc::new(Router::new()?);
        let tls = rustls::ServerConfig::builder_with_provider(Arc::new(https::ring_provider()));
        let tls = tls.with_safe_default_protocol_versions()?;
        let mut tls = tls.with_no_client_auth().with_cert_resolver(router.clone());
        tls.alpn_protocols = vec![b"h2".to_vec(), b"http/1.1".to_vec(), b"http/1.0".to_vec()];
        let mut http = auto::Builder::new(TokioExecutor::new());
        http.http1().max_buf_size(HEAD_BYTES_MAX as usize);
        http.http2().max_header_list_size(HEAD_BYTES_MAX);
        let server = ProxyServer {
            router,
            tls: Arc::new(tls).into(),
            http,
            connections: Slots::new(listen.connections_max as usize),
            streams: Slots::new(listen.connections_max as usize),
            open: watch::Sender::new(()),
            stopping: watch::Sender::new(false),
        };
        Ok(Self { listen, listening: false.into(), server: Arc::new(server) })
    }
}

impl IngressProxy for EmbeddedProxy {
    fn apply<'a>(&'a self, config: &'a ProxyConfig) -> BoxFuture<'a, Result<(), ProxyError>> {
        Box::pin(async move {
            self.server.router.replace(config)?;
            if !self.listening.load(Ordering::Relaxed) {
                let bind = |address| {
                    listen(address).map_err(|source| ProxyError::Listen { address, source })
                };
                for (listener, tls) in
                    [(bind(self.listen.https)?, true), (bind(self.listen.http)?, false)]
                {
                    let server = self.server.clone();
                    rt::spawn("ingress listener", async move {
                        select(pin!(server.accept(listener, tls)), pin!(server.stopped())).await;
                    });
                }
                self.listening.store(true, Ordering::Relaxed);
            }
            Ok(())
        })
    }

    fn take_request_counts(&self) -> BTreeMap<String, RequestCounts> {
        self.server.router.take_request_counts()
    }

    fn stop(&self) -> BoxFuture<'_, ()> {
        Box::pin(async {
            self.server.stopping.send_replace(true);
            self.server.open.closed().await;
        })
    }
}

fn listen(address: SocketAddr) -> std::io::Result<TcpListener> {
    // In a pod's network namespace, a socket for IPv6 accepts IPv4 too.
    let socket = if address.is_ipv4() { TcpSocket::new_v4()? } else { TcpSocket::new_v6()? };
    socket.set_reuseaddr(true)?;
    // Without a pod network, the old and the new pod of a rollout share the port.
    socket.set_reuseport(true)?;
    // Accepted sockets inherit this option.
    socket.set_nodelay(true)?;
    socket.bind(address)?;
    socket.listen(CONNECTIONS_MAX)
}

impl ProxyServer {
    async fn stopped(&self) {
        self.stopping
            .subscribe()
            .wait_for(|stopping| *stopping)
            .await
            .ignore_error("`self` owns the sender, so the channel is open");
    }

    async fn accept(self: &Arc<Self>, listener: TcpListener, tls: bool) {
        loop {
            let (socket, peer) = match listener.accept().await {
                Ok(accepted) => accepted,
                Err(error) => {
                    tracing::warn!(%error, "cannot accept a connection, will retry");
                    rt::sleep(RETRY_FIRST).await;
                    continue;
                }
            };
            // Without a slot the address has its share, and all its connections are in use.
            let Some(slot) = self.connections.acquire(address_holder(peer.ip())) else { continue };
            let client = ClientState::new(
                peer.ip().to_canonical(),
                tls,
                slot.clone(),
                self.open.subscribe(),
            );
            let stream = ClientStream { socket, state: Arc::new(client) };
            let server = self.clone();
            rt::spawn("ingress connection", async move {
                select(pin!(server.start(stream)), pin!(slot.evicted())).await;
            });
            // Evicted connections must close as fast as new ones arrive.
            tokio::task::yield_now().await;
        }
    }

    async fn start(&self, stream: ClientStream) {
        let client = stream.state.clone();
        if !client.tls {
            self.serve(stream, client).await;
        } else if let Some(Ok(stream)) = rt::timeout(IDLE_TIMEOUT, self.tls.accept(stream)).await {
            self.serve(Box::new(stream), client).await;
        }
    }

    async fn serve(
        &self,
        stream: impl AsyncRead + AsyncWrite + Unpin + Send + 'static,
        client: Arc<ClientState>,
    ) {
        let service = hyper::service::service_fn(|request: Request<_>| {
            let http1 = request.version() < Version::HTTP_2;
            let active = client.begin_request((!http1).then_some(&self.streams));
            let router = self.router.clone();
            async move {
                let mut response = forward::respond(&router, request, active).await;
                let draining = response.body().request.client.draining.load(Ordering::Relaxed);
                if draining && http1 && response.status() != StatusCode::SWITCHING_PROTOCOLS {
                    response.headers_mut().insert(CONNECTION, HeaderValue::from_static("close"));
                }
                Ok::<_, Infallible>(response)
            }
        });
        let mut connection =
            pin!(self.http.serve_connection_with_upgrades(TokioIo::new(stream), service));
        // The set polls its future only when that future is woken, not for each event of the
        // connection.
        let mut closing = FuturesUnordered::from_iter([async {
            let stopped = matches!(
                select(pin!(self.stopped()), pin!(client.expired())).await,
                Either::Left(_)
            );
            client.draining.store(true, Ordering::Relaxed);
            rt::sleep(DRAIN_DELAY).await;
            stopped
        }]);
        if let Either::Right((stopped, _)) = select(connection.as_mut(), closing.next()).await {
            connection.as_mut().graceful_shutdown();
            let wait = if stopped == Some(true) { IDLE_TIMEOUT } else { DRAIN_DELAY };
            let closed = rt::timeout(wait, connection).await;
            closed.transpose().ignore_error("the error concerns only this client");
        }
    }
}
