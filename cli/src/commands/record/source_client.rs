//! The recorder's client, which can send nothing but GET.
//!
//! A cluster may have hundreds of kinds, and each watch is renewed every minute. So the watches
//! share a few connections of HTTP/2. Any other request has a connection to itself while it lasts,
//! because a large list on a slow link would make the watches behind it look silent.
//!
//! These connections have no pings, for the same reason. Instead, a connection gets no further
//! requests once one of them has not reached its end, whether it has failed or was given up.
//!
//! Like kubectl, the recorder goes on when its source is slow or busy:
//!
//! - After 429, a 5xx with `Retry-After`, or a connection that is closed early, it repeats a
//!   request up to ten times. It pauses as the source asks, or else for at most a second.
//! - It follows up to ten redirects with the same credentials, but never from HTTPS to HTTP.
//! - If a page of a list breaks off, it asks for a smaller page.
//! - When a credential expires, it runs the plug-in once for all requests, and waits for it without
//!   a limit. If the plug-in fails, the pause before its next run doubles from two seconds up to a
//!   minute. At the start, the recorder gives up after five runs.
//!
//! It asks for gzip, unless the kubeconfig's cluster has `disable-compression: true`, and chooses a
//! proxy as kubectl does.
use client::patience::{Patience, unless_busy, unless_silent};
use client::reflector::{self, ApiReply, ClusterApi};
use client::{ApiConnector, ApiError, Connection, FOREIGN_SILENCE_MAX};
use futures::StreamExt as _;
use futures::future::BoxFuture;
use serde_json::Value;
use std::io::ErrorKind::TimedOut;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::Duration;
use tokio::sync::Mutex;

/// Servers allow at least 100 streams (RFC 9113, section 6.5.2), and would let others wait.
const WATCHES_MAX: usize = 64;
/// How long a connection gets new watches. After that, they may reach another API server.
const WATCHES_AGE_MAX: Duration = Duration::from_secs(600);
/// How long it gets other requests. A firewall may drop an idle connection without a word.
const REQUESTS_AGE_MAX: Duration = Duration::from_secs(20);
/// As in Go's HTTP client, which kubectl uses.
const REDIRECTS_MAX: usize = 10;
const REDIRECT_CODES: [u16; 5] = [301, 302, 303, 307, 308];

pub(super) struct SourceClient {
    http1: ApiConnector,
    /// `None` without TLS.
    http2: Option<ApiConnector>,
    /// Set when HTTP/1.1 has worked after a failure of HTTP/2, which never has.
    lacks_http2: AtomicBool,
    has_http2: AtomicBool,
    watches: SharedConnections,
    requests: SharedConnections,
}

struct SharedConnections {
    streams_max: usize,
    age_max: Duration,
    /// It stays locked during a handshake, so that the waiting requests use that connection too.
    open: Mutex<Vec<PooledConnection>>,
}

struct PooledConnection {
    connection: Connection,
    opened: rt::Instant,
    /// Each of its streams has a reference.
    is_suspect: Arc<AtomicBool>,
}

struct SourceAnswer {
    reply: ApiReply,
    /// The pause that its `Retry-After` asks for.
    retry_after: Option<Duration>,
    /// The `Location` of a redirect.
    location: Option<String>,
}

/// One request on a connection. Dropping it before its end retires that connection.
struct StreamTicket {
    is_suspect: Arc<AtomicBool>,
    has_ended: bool,
}

impl Drop for StreamTicket {
    fn drop(&mut self) {
        self.is_suspect.fetch_or(!self.has_ended, Relaxed);
    }
}

impl SourceClient {
    pub(super) fn new(connector: ApiConnector) -> Self {
        let pool = |streams_max, age_max| SharedConnections {
            streams_max,
            age_max,
            open: Mutex::default(),
        };
        Self {
            http2: connector.multiplexed(),
            http1: connector,
            lacks_http2: AtomicBool::new(false),
            has_http2: AtomicBool::new(false),
            watches: pool(WATCHES_MAX, WATCHES_AGE_MAX),
            requests: pool(1, REQUESTS_AGE_MAX),
        }
    }

    /// Follows redirects. One that is invalid, or one too many, is returned as the answer.
    async fn get(&self, path: &str) -> Result<SourceAnswer, ApiError> {
        let mut answer = self.get_from_source(path).await?;
        let mut server = self.http1.clone();
        let mut path = path.to_owned();
        for _ in 0..REDIRECTS_MAX {
            let next = answer.location.as_ref().and_then(|to| server.redirected(&path, to));
            let Some(next) = next else { break };
            (server, path) = next;
            answer = self.send(&mut server.connect().await?, &path).await?;
        }
        Ok(answer)
    }

    async fn get_from_source(&self, path: &str) -> Result<SourceAnswer, ApiError> {
        if let Some(http2) = self.http2.as_ref().filter(|_| !self.lacks_http2.load(Relaxed)) {
            match self.get_over_http2(http2, path).await {
                Ok(answer) => return Ok(answer),
                Err(ApiError::Unreachable { server, source }) if source.kind() == TimedOut => {
                    return Err(ApiError::Unreachable { server, source });
                }
                // A proxy may lack HTTP/2, or the server has just closed this connection.
                Err(error) => tracing::debug!(path, %error, "HTTP/2 failed, will try HTTP/1.1"),
            }
        }
        let answer = self.send(&mut self.http1.connect().await?, path).await?;
        self.lacks_http2.store(!self.has_http2.load(Relaxed), Relaxed);
        Ok(answer)
    }

    async fn get_over_http2(
        &self,
        http2: &ApiConnector,
        path: &str,
    ) -> Result<SourceAnswer, ApiError> {
        let pool = if path.contains("&watch=") { &self.watches } else { &self.requests };
        let (mut connection, ticket) = pool.take(http2).await?;
        let answer = self.send(&mut connection, path).await?;
        let (code, chunks) = answer.reply;
        self.has_http2.store(true, Relaxed);

        let chunks =
            futures::stream::try_unfold((chunks, ticket), |(mut chunks, mut ticket)| async move {
                let chunk = chunks.next().await.transpose()?;
                ticket.has_ended = chunk.is_none();
                Ok(chunk.map(|chunk| (chunk, (chunks, ticket))))
            });
        Ok(SourceAnswer { reply: (code, chunks.boxed()), ..answer })
    }

    async fn send(
        &self,
        connection: &mut Connection,
        path: &str,
    ) -> Result<SourceAnswer, ApiError> {
        let mut request = hyper::Request::builder()
            .method(hyper::Method::GET)
            .header("user-agent", concat!("rutter-record/", env!("CARGO_PKG_VERSION")))
            .header("accept", "application/json, */*");
        if self.http1.allows_compression() {
            request = request.header("accept-encoding", "gzip");
        }
        let response = connection.send(request, path, Default::default()).await?;
        let retry_after = https::retry::retry_after(response.headers());
        let mut location = None;
        if REDIRECT_CODES.contains(&response.status().as_u16()) {
            let header = response.headers().get(hyper::header::LOCATION);
            location = header.and_then(|value| value.to_str().ok()).map(str::to_owned);
        }
        Ok(SourceAnswer { reply: reflector::reply(response), retry_after, location })
    }
}

impl ClusterApi for SourceClient {
    fn request<'a>(
        &'a self,
        path: &'a str,
        _: Option<Value>,
    ) -> BoxFuture<'a, Result<ApiReply, ApiError>> {
        Box::pin(async move {
            self.http1.await_credentials().await?;
            let SourceAnswer { reply, retry_after, .. } =
                unless_silent(FOREIGN_SILENCE_MAX, path, self.get(path)).await?;
            unless_busy(path, reply, retry_after).await
        })
    }

    fn patience(&self) -> Patience {
        Patience::Foreign
    }
}

impl SharedConnections {
    /// Returns a connection that can carry one more stream.
    async fn take(&self, http2: &ApiConnector) -> Result<(Connection, StreamTicket), ApiError> {
        let mut open = self.open.lock().await;
        // The streams of a connection that is dropped here go on until their end.
        open.retain(|pooled| {
            let is_young = rt::now().since(pooled.opened) < self.age_max;
            is_young && !pooled.is_suspect.load(Relaxed) && !pooled.connection.is_closed()
        });
        let streams = |pooled: &PooledConnection| Arc::strong_count(&pooled.is_suspect) - 1;
        let index = match open.iter().position(|pooled| streams(pooled) < self.streams_max) {
            Some(index) => index,
            None => {
                let connection = http2.connect().await?;
                let is_suspect = Arc::default();
                open.push(PooledConnection { connection, opened: rt::now(), is_suspect });
                open.len() - 1
            }
        };
        let pooled = &open[index];
        let ticket = StreamTicket { is_suspect: pooled.is_suspect.clone(), has_ended: false };
        Ok((pooled.connection.share().expect("the connection uses HTTP/2"), ticket))
    }
}
