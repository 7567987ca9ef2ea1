//! The interface for opening and accepting sessions. `quic::Endpoint` implements it.
use crate::error::LinkError;
use crate::session::{BoxFuture, Session};
use pki::authority::Identity;
use pki::error::PkiError;

/// The handshake of an incoming session. Await it in its own task, because the peer can delay it.
pub type IncomingSession = BoxFuture<'static, Result<Session, LinkError>>;

/// Opens and accepts sessions.
pub trait Sessions: Send + Sync {
    /// Connects to the member at `address` (`host:port`).
    fn connect<'a>(&'a self, address: &'a str) -> BoxFuture<'a, Result<Session, LinkError>>;
    /// Returns the next incoming session, or `None` if the endpoint is closed.
    fn accept(&self) -> BoxFuture<'_, Option<IncomingSession>>;
    /// Uses `identity` for new sessions. If it no longer trusts a CA, all sessions are closed.
    ///
    /// # Errors
    /// If the identity is unusable.
    fn renew(&self, _identity: &Identity) -> Result<(), LinkError> {
        Err(LinkError::Pki(PkiError::Certificate("these sessions have no certificate".into())))
    }
}
