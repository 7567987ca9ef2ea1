//! An HTTP/1.1 client with a pool of connections. It follows no redirects, and the caller limits
//! time and size.
use crate::connection::{Stream, dial, host_of, port_of};
use crate::limits::{IDLE_CONNECTIONS_MAX, IDLE_TIMEOUT};
use crate::proxy_rules::ProxyRules;
use crate::tls::Tls;
use bytes::Bytes;
use futures::future::BoxFuture;
use http_body_util::Full;
use hyper::{Request, Response, Uri, body::Incoming};
use hyper_util::client::legacy::{self, connect::Connected};
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

/// Sends requests to `https` and `http` URLs.
pub struct Client {
    connector: Connector,
    pool: legacy::Client<Connector, Full<Bytes>>,
}

#[derive(Clone)]
struct Connector {
    tls: Tls,
    proxies: Arc<ProxyRules>,
}

/// A connection of the pool.
struct PooledStream {
    stream: Box<dyn Stream>,
    /// Whether it ends at a proxy, whose requests need the whole URL.
    is_forwarded: bool,
}

impl Client {
    /// Returns a client that uses no proxy.
    #[must_use]
    pub fn new(tls: Tls) -> Self {
        Self::with_proxies(tls, Arc::default())
    }

    /// Follows `HTTPS_PROXY`, `HTTP_PROXY` and `NO_PROXY`, as Go does.
    #[must_use]
    pub fn with_proxies_from_env(self) -> Self {
        Self::with_proxies(self.connector.tls, ProxyRules::from_env())
    }

    pub(crate) fn with_proxies(tls: Tls, proxies: Arc<ProxyRules>) -> Self {
        let connector = Connector { tls, proxies };
        let pool = legacy::Client::builder(TokioExecutor::new())
            .pool_timer(TokioTimer::new())
            .pool_idle_timeout(IDLE_TIMEOUT)
            .pool_max_idle_per_host(IDLE_CONNECTIONS_MAX)
            .build(connector.clone());
        Self { connector, pool }
    }

    /// Sends a request, and returns when the response's head has arrived. If a proxy may have
    /// written the response itself, the response's extensions have that [`crate::Proxy`].
    ///
    /// # Errors
    /// If no response head arrives, or a proxy refuses. The error's root cause has the reason.
    pub async fn request(
        &self,
        mut request: Request<Full<Bytes>>,
    ) -> io::Result<Response<Incoming>> {
        let proxy = self.connector.proxies.proxy_for(request.uri());
        let forwarder = proxy.filter(|proxy| proxy.forwards(request.uri()));
        if let Some(proxy) = forwarder {
            proxy.authorize(request.headers_mut());
        }

        let mut response = self.pool.request(request).await.map_err(io::Error::other)?;
        if let Some(proxy) = forwarder {
            proxy.check(response.status())?;
            response.extensions_mut().insert(proxy.clone());
        }
        Ok(response)
    }
}

impl Connector {
    async fn open(self, server: Uri) -> io::Result<TokioIo<PooledStream>> {
        let is_secure = match server.scheme_str() {
            Some("https") => true,
            Some("http") => false,
            _ => return Err(io::Error::other("the URL begins with neither https:// nor http://")),
        };
        // As in Go, the server's TLS settings also hold for an `https` proxy.
        let proxy = self.proxies.proxy_for(&server).cloned();
        let proxy = proxy.map(|proxy| proxy.with_tls(self.tls.clone()));
        let is_forwarded = proxy.as_ref().is_some_and(|proxy| proxy.forwards(&server));

        let mut stream = match proxy {
            Some(proxy) if is_forwarded => proxy.dial().await?,
            Some(proxy) => proxy.tunnel(&server).await?,
            None => dial(host_of(&server), port_of(&server), None).await?,
        };
        if is_secure {
            stream = Box::new(self.tls.connect(host_of(&server), stream).await?);
        }
        Ok(TokioIo::new(PooledStream { stream, is_forwarded }))
    }
}

impl tower::Service<Uri> for Connector {
    type Response = TokioIo<PooledStream>;
    type Error = io::Error;
    type Future = BoxFuture<'static, io::Result<Self::Response>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, server: Uri) -> Self::Future {
        Box::pin(self.clone().open(server))
    }
}

impl legacy::connect::Connection for PooledStream {
    fn connected(&self) -> Connected {
        Connected::new().proxy(self.is_forwarded)
    }
}

impl AsyncRead for PooledStream {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_read(context, buffer)
    }
}

impl AsyncWrite for PooledStream {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write(context, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(context)
    }
}
