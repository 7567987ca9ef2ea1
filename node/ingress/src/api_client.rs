//! The proxy's access to the Kubernetes API.
use super::limits::{API_TIMEOUT, CONNECT_TIMEOUT};
use bytes::Bytes;
use futures::future::BoxFuture;
use futures::stream::BoxStream;
use futures::{StreamExt as _, TryFutureExt as _, TryStreamExt as _};
use http_body_util::{BodyExt as _, Full};
use https::{Tls, Trust};
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use serde_json::Value;
use std::path::PathBuf;
use std::sync::atomic::{AtomicUsize, Ordering};
use tokio::net::TcpStream;

/// A name in the certificate of every API server.
const SERVER_NAME: &str = "kubernetes.default.svc";

/// The status code and the body of a response.
pub type ApiReply = (u16, BoxStream<'static, Result<Bytes, ApiError>>);

/// Why a request to the API server has no usable response.
#[derive(Debug, thiserror::Error)]
pub enum ApiError {
    #[error("API server {server}: {source}")]
    Request { server: String, source: Box<dyn std::error::Error + Send + Sync> },
    /// The connection ended during the response.
    #[error(transparent)]
    Connection(#[from] std::io::Error),
    #[error("{path}: the API server did not answer in time")]
    Timeout { path: String },
    #[error("no response in time")]
    WatchTimeout,
    #[error("the API server answered {code}: {body}")]
    ListRefused { code: u16, body: String },
    #[error("the API server answered {code}")]
    WatchRefused { code: u16 },
    #[error("the API server ended the watch: {message}")]
    WatchEnded { message: String },
    #[error(transparent)]
    Malformed(#[from] serde_json::Error),
}

/// Sends requests as the proxy's ServiceAccount.
pub trait ClusterApi: Send + Sync {
    /// Sends a GET, or a POST if there is a body. The body of the response ends with an error if
    /// the server dies.
    fn request<'a>(
        &'a self,
        path: &'a str,
        body: Option<Value>,
    ) -> BoxFuture<'a, Result<ApiReply, ApiError>>;
}

/// Returns the status code and the whole body of a response.
pub(super) async fn fetch(
    api: &dyn ClusterApi,
    path: &str,
    body: Option<Value>,
) -> Result<(u16, Vec<u8>), ApiError> {
    let exchange = async {
        let (code, chunks) = api.request(path, body).await?;
        Ok((code, chunks.try_collect::<Vec<_>>().await?.concat()))
    };
    rt::timeout(API_TIMEOUT, exchange)
        .await
        .ok_or_else(|| ApiError::Timeout { path: path.to_owned() })?
}

/// An HTTPS client with a pod's credentials. Requests are rare, so each has its own connection and
/// uses the next server.
pub(super) struct InClusterApi {
    /// `host:port`; never empty.
    pub(super) servers: Vec<String>,
    pub(super) next: AtomicUsize,
    /// The directory with `token` and `ca.crt`. The node replaces the token before it expires.
    pub(super) credentials: PathBuf,
}

impl InClusterApi {
    async fn send(
        &self,
        server: &str,
        path: &str,
        body: Option<Value>,
    ) -> Result<ApiReply, Box<dyn std::error::Error + Send + Sync>> {
        let read = |name: &str| {
            let path = self.credentials.join(name);
            std::fs::read_to_string(&path)
                .map_err(|error| format!("cannot read {}: {error}", path.display()))
        };
        let tls = Tls::new(Trust::Authorities(read("ca.crt")?.as_bytes()), None)?;
        let stream = rt::timeout(CONNECT_TIMEOUT, TcpStream::connect(server))
            .await
            .ok_or("connection timed out")??;
        stream.set_nodelay(true)?;
        let stream = tls.with_protocol("h2").connect(SERVER_NAME, stream).await?;
        let mut http = hyper::client::conn::http2::Builder::new(TokioExecutor::new());
        http.timer(TokioTimer::new())
            .keep_alive_interval(API_TIMEOUT)
            .keep_alive_timeout(API_TIMEOUT);
        let (mut sender, connection) = http.handshake(TokioIo::new(stream)).await?;
        rt::spawn("api connection", connection);
        let request = hyper::Request::builder()
            .method(if body.is_some() { "POST" } else { "GET" })
            .uri(format!("https://{SERVER_NAME}{path}"))
            .header("authorization", format!("Bearer {}", read("token")?.trim()))
            .header("content-type", "application/json")
            .header("user-agent", "rutter-ingress")
            .body(Full::<Bytes>::from(body.map(|body| body.to_string()).unwrap_or_default()))?;
        let response = sender.send_request(request).await?;
        Ok((
            response.status().as_u16(),
            response
                .into_body()
                .into_data_stream()
                .map_err(|error| std::io::Error::other(error).into())
                .boxed(),
        ))
    }
}

impl ClusterApi for InClusterApi {
    fn request<'a>(
        &'a self,
        path: &'a str,
        body: Option<Value>,
    ) -> BoxFuture<'a, Result<ApiReply, ApiError>> {
        let server = &self.servers[self.next.fetch_add(1, Ordering::Relaxed) % self.servers.len()];
        Box::pin(
            self.send(server, path, body)
                .map_err(move |source| ApiError::Request { server: server.clone(), source }),
        )
    }
}
