//! The interface to the node's metrics, which its kubelet port and `nodes/proxy` serve.
use crate::runtime::RuntimeError;
use futures::future::BoxFuture;
use link::session::Session;

pub trait KubeletPort: Send + Sync {
    /// Renders the page at `path`, such as `/metrics/cadvisor`.
    fn page<'a>(&'a self, path: &'a str) -> BoxFuture<'a, Result<String, PageError>>;
    /// Passes on a new session with a member that answers `PortRequest`.
    fn set_member(&self, session: Session);
    /// Passes on the CAs (PEM) that the cluster trusts now.
    fn set_authority(&self, authority: String);
}

#[derive(Debug, thiserror::Error)]
pub enum PageError {
    #[error("the node does not serve {0:?}")]
    NotFound(String),
    #[error("cannot measure the containers: {0}")]
    Runtime(#[from] RuntimeError),
}

impl PageError {
    /// Returns the HTTP status.
    #[must_use]
    pub fn code(&self) -> u16 {
        match self {
            Self::NotFound(_) => 404,
            Self::Runtime(_) => 503,
        }
    }
}
