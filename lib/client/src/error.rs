//! Why a kubeconfig is unusable, or a request has failed.
use bytes::Bytes;
use https::body::TooLarge;
use https::retry::is_broken_connection;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

/// `files` names the merged kubeconfigs. No message quotes a value that may be a credential.
#[derive(Debug, thiserror::Error)]
pub enum ConfigError {
    #[error("{path}: {source}")]
    Unreadable { path: PathBuf, source: io::Error },
    #[error("{path} is not a valid kubeconfig: {source}")]
    Malformed { path: PathBuf, source: DocumentError },
    #[error("{files}: it has no current context")]
    NoCurrentContext { files: String },
    #[error("{files} has no context {name:?}")]
    UnknownContext { files: String, name: String },
    #[error("{files}: its current context has no server")]
    NoServer { files: String },
    #[error("the kubeconfig's {field}-data is not base64")]
    NotBase64 { field: &'static str },
    #[error("cannot read {}: {source}", describe_file(field, path))]
    NamedFile { field: &'static str, path: PathBuf, source: io::Error },
    #[error("{files}: the user's field {field} is not supported")]
    Unsupported { files: String, field: &'static str },
    #[error("the kubeconfig's server is not a URL such as https://HOST:PORT")]
    ServerUrl,
    #[error("the kubeconfig's proxy-url is not an http, https or socks5 URL")]
    ProxyUrl,
    #[error("invalid certificate or key in the kubeconfig: {0}")]
    Tls(#[from] https::TlsError),
    #[error("the credential plug-in {program:?} {source}")]
    Plugin { program: PathBuf, source: PluginError },
}

/// Why a file is no kubeconfig.
#[derive(Debug, thiserror::Error)]
pub enum DocumentError {
    #[error(transparent)]
    Yaml(#[from] api::codec::yaml::YamlError),
    #[error("its directory has no absolute path in UTF-8")]
    Directory,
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
    #[error("printed more than the limit of {} MiB", rt::input::FILE_BYTES_MAX >> 20)]
    TooLarge,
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

/// The key or the token itself may stand in the place of its path. So a path is shown only if it
/// exists, or ends like the usual names of such files.
fn describe_file(field: &str, path: &Path) -> String {
    let text = path.to_string_lossy();
    let has_usual_name = [".crt", ".key", ".pem", "/token"].iter().any(|end| text.ends_with(end));
    if has_usual_name || path.exists() {
        return text.into();
    }
    format!("the file of {field}")
}
