//! Why a kubeconfig is unusable, or a request has failed.
use bytes::Bytes;
use https::body::TooLarge;
use https::retry::is_broken_connection;
use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

/// `files` names the merged kubeconfigs.
#[derive(Debug, thiserror::Error)]
pub enum ConfigError {
    #[error("{path}: {source}")]
    Unreadable { path: PathBuf, source: io::Error },
    #[error("{path}: not a kubeconfig ({source})")]
    Malformed { path: PathBuf, source: Box<dyn std::error::Error + Send + Sync> },
    #[error("{files}: it has no current context")]
    NoCurrentContext { files: String },
    #[error("{files} has no context {name:?}")]
    UnknownContext { files: String, name: String },
    #[error("{files}: its current context has no server")]
    NoServer { files: String },
    #[error("the kubeconfig's {field}-data is not base64")]
    NotBase64 { field: &'static str },
    #[error("cannot read {path}: {source}")]
    NamedFile { field: &'static str, path: PathBuf, source: io::Error },
    #[error("{files}: the user's field {field} is not supported")]
    Unsupported { files: String, field: &'static str },
    #[error("{0} is not a URL such as https://HOST:PORT")]
    ServerUrl(String),
    /// The URL is not shown, because it may contain a password.
    #[error("the kubeconfig's proxy-url is not an http, https or socks5 URL")]
    ProxyUrl,
    #[error("invalid certificate or key in the kubeconfig: {0}")]
    Tls(#[from] https::TlsError),
    #[error("the credential plug-in {program:?} {source}")]
    Plugin { program: PathBuf, source: PluginError },
}

#[derive(Clone, Debug, thiserror::Error)]
pub enum PluginError {
    #[error("has an unknown apiVersion")]
    Version,
    #[error("needs a terminal")]
    NoTerminal,
    #[error("cannot be run: {source}")]
    Start { source: Arc<io::Error>, install_hint: Option<String> },
    #[error("failed with {0}")]
    Exit(std::process::ExitStatus),
    /// The parser's message could quote a secret.
    #[error("printed text that is not an ExecCredential of its apiVersion")]
    Malformed,
    #[error("returned neither a token nor a certificate with its key")]
    NoCredential,
}

/// Why a request to the API server has no usable response.
#[derive(Debug, thiserror::Error)]
pub enum ApiError {
    #[error(transparent)]
    Config(#[from] ConfigError),
    #[error("{server} cannot be reached: {source}")]
    Unreachable { server: String, source: io::Error },
    #[error("invalid request: {0}")]
    InvalidRequest(#[from] hyper::http::Error),
    #[error("the connection to {server} failed: {source}")]
    NoResponse { server: String, source: hyper::Error },
    /// The connection ended during the response.
    #[error(transparent)]
    Connection(#[from] io::Error),
    #[error("{path}: the API server did not answer in time")]
    Timeout { path: String },
    /// The server asks for a retry.
    #[error("the API server is busy, and answered {code}")]
    Busy { code: u16, retry_after: Option<Duration>, body: Bytes },
    #[error("the API server answered {code}: {body}")]
    ListRefused { code: u16, body: String },
    #[error("the API server answered {code}")]
    WatchRefused { code: u16 },
    #[error("the API server ended the watch: {message}")]
    WatchEnded { message: String },
    #[error(transparent)]
    Malformed(#[from] serde_json::Error),
    #[error("the API server's response cannot be read: {0}")]
    TooLarge(#[from] TooLarge),
}

impl ApiError {
    /// Whether a connection was reset or closed early, so that a new one may work.
    #[must_use]
    pub fn is_broken_connection(&self) -> bool {
        match self {
            Self::Unreachable { source, .. } | Self::Connection(source) => {
                is_broken_connection(source)
            }
            Self::NoResponse { source, .. } => is_broken_connection(source),
            _ => false,
        }
    }
}
