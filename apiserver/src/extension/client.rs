//! The interface for HTTP requests to webhooks and aggregated API servers. `https_client` is the
//! real implementation.
use crate::http::request::Duplex;
use bytes::Bytes;
use futures::StreamExt as _;
use futures::future::BoxFuture;
use futures::stream::BoxStream;
use https::body::{Evicted, ReadError, Share};
use hyper::{HeaderMap, Method, StatusCode};
use std::error::Error;
use std::fmt;
use std::io;
use std::sync::Arc;

pub trait ExtensionClient: Send + Sync {
    /// Sends the request and waits for the head of the response. It follows no redirects. The
    /// caller limits the time, and cancels by dropping the future or the body.
    ///
    /// # Errors
    /// If no response arrives. A response with any status code is not an error.
    fn send<'a>(
        &'a self,
        server: &'a Server,
        request: ExtensionRequest,
    ) -> BoxFuture<'a, Result<ExtensionResponse, CallError>>;
}

/// A server, and the TLS settings for it. Requests to equal servers share connections.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Server {
    pub address: Address,
    pub trust: Trust,
    /// `None` for webhooks.
    pub identity: Option<ClientCertificate>,
}

/// Displayed as the authority of a URL, such as `hook.default.svc:443`.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Address {
    /// A port of a Service. The certificate must name `NAME.NAMESPACE.svc`.
    Service { namespace: Arc<str>, name: Arc<str>, port: u16 },
    /// A DNS name, or an IP address without brackets.
    Host { host: Arc<str>, port: u16 },
}

/// The server certificates that are accepted.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Trust {
    /// Trusts the authorities of a `caBundle` (PEM).
    Bundle(Bytes),
    /// Trusts this machine's authorities, because there is no `caBundle`.
    Machine,
    /// All: `insecureSkipTLSVerify`.
    Anyone,
}

/// A certificate and its key, both PEM.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct ClientCertificate {
    pub certificate: Bytes,
    pub key: Bytes,
}

#[derive(Clone, Debug, Default)]
pub struct ExtensionRequest {
    pub method: Method,
    /// The path and the query, percent-encoded.
    pub path: String,
    /// The client sets `Host`. `Connection: Upgrade` and `Upgrade` ask for an upgrade.
    pub headers: HeaderMap,
    pub body: Bytes,
    /// The server may receive the request twice. It is then sent again if a kept connection fails.
    pub repeatable: bool,
    /// The response has no end, so it should share its connection.
    pub is_watch: bool,
}

pub struct ExtensionResponse {
    pub code: StatusCode,
    pub headers: HeaderMap,
    pub body: ResponseBody,
}

pub enum ResponseBody {
    /// The body as it arrives. It ends after an error.
    Chunks(BoxStream<'static, Result<Bytes, CallError>>),
    /// The connection, after the status code 101.
    Upgraded(Box<dyn Duplex>),
}

/// Why a call has no usable response. The texts do not name the server.
#[derive(Debug, thiserror::Error)]
pub enum CallError {
    #[error("a fork or a stopped directory calls no other server")]
    Copy,
    #[error("{0:?} is not a valid https URL")]
    Url(String),
    #[error("{0:?} is not valid in a URL")]
    UrlPart(String),
    #[error("invalid caBundle: {0}")]
    Bundle(#[source] base64::DecodeError),
    #[error("unable to load root certificates: {0}")]
    Certificates(#[from] https::TlsError),
    #[error("service {0:?} not found")]
    NoService(String),
    #[error("no service port {port} found for service {name:?}")]
    NoPort { name: String, port: u16 },
    #[error("no endpoints available for service {0:?}")]
    NoEndpoints(String),
    #[error("lookup {host}: {source}")]
    Lookup { host: String, source: io::Error },
    #[error("dial tcp {address}: {source}")]
    Dial { address: std::net::SocketAddr, source: io::Error },
    #[error("pod {name}: {source}")]
    Pod { name: String, source: Box<dyn Error + Send + Sync> },
    /// The connection broke, or carried no usable response.
    #[error("{}", https::root_cause(&**.0))]
    Connection(#[source] Box<dyn Error + Send + Sync>),
    /// The handshake failed, such as for a certificate that is not trusted.
    #[error("tls: {0}")]
    Tls(#[source] io::Error),
    #[error("context deadline exceeded")]
    Timeout,
    #[error("the response is larger than {0} bytes")]
    TooLarge(usize),
    #[error(transparent)]
    Evicted(Evicted),
    /// Decoding the response would need too much memory.
    #[error(transparent)]
    TooManyValues(serde_json::Error),
}

impl Address {
    /// The name that the server's certificate must have.
    #[must_use]
    pub fn server_name(&self) -> String {
        match self {
            Self::Service { namespace, name, .. } => format!("{name}.{namespace}.svc"),
            Self::Host { host, .. } => host.to_string(),
        }
    }
}

impl fmt::Display for Address {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Service { namespace, name, port } => write!(out, "{name}.{namespace}.svc:{port}"),
            Self::Host { host, port } if host.contains(':') => write!(out, "[{host}]:{port}"),
            Self::Host { host, port } => write!(out, "{host}:{port}"),
        }
    }
}

impl Trust {
    /// Decodes the field `caBundle`, which may be empty.
    ///
    /// # Errors
    /// If it is not base64.
    pub fn of_ca_bundle(base64: &str) -> Result<Self, CallError> {
        match base64::Engine::decode(&base64::engine::general_purpose::STANDARD, base64) {
            Ok(pem) if pem.is_empty() => Ok(Self::Machine),
            Ok(pem) => Ok(Self::Bundle(pem.into())),
            Err(error) => Err(CallError::Bundle(error)),
        }
    }
}

impl fmt::Debug for ClientCertificate {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.debug_struct("ClientCertificate").finish_non_exhaustive()
    }
}

impl ExtensionResponse {
    /// A response whose body is known, without headers.
    #[must_use]
    pub fn whole(code: StatusCode, body: Bytes) -> Self {
        let body = ResponseBody::Chunks(futures::stream::iter([Ok(body)]).boxed());
        Self { code, headers: HeaderMap::new(), body }
    }
}

impl ResponseBody {
    /// Reads the whole body, which counts against `share`.
    ///
    /// # Errors
    /// If it is larger than `bytes_max`, the share is evicted, or the connection breaks or was
    /// upgraded.
    pub async fn read(self, bytes_max: usize, share: &Share<Address>) -> Result<Bytes, CallError> {
        let Self::Chunks(chunks) = self else {
            return Err(CallError::Connection("the server switched protocols".into()));
        };
        share.read(chunks, bytes_max).await.map_err(|error| match error {
            ReadError::TooLarge(_) => CallError::TooLarge(bytes_max),
            ReadError::Evicted(error) => CallError::Evicted(error),
            ReadError::Connection(error) => error,
        })
    }
}
