//! The production QUIC endpoint over the simulated network. Only the UDP sockets, the random
//! numbers and the key exchange are replaced.
//!
//! Datagrams are lost, duplicated, corrupted, reordered, and dropped above the Ethernet MTU.
//! Ciphers, signatures and certificates are real. Agents renew their certificates in every run, but
//! only these sessions verify them.
mod crypto;
mod identities;
mod sockets;

use crate::world::trace::Node;
pub use identities::Identities;
use link::error::LinkError;
use link::peer::Peer;
use link::quic::Endpoint;
pub use sockets::Sockets;
use std::net::SocketAddr;
use std::sync::Arc;

/// The sockets and certificates of all QUIC endpoints in a run. The endpoints pass the same
/// contract test as simulated sessions.
pub struct Quic {
    pub sockets: Sockets,
    pub identities: Identities,
}

impl Quic {
    /// Creates the endpoint of the current process on `node`, authenticated as `peer`. A member's
    /// endpoint also accepts sessions. Call this inside the world.
    ///
    /// # Errors
    /// The peer cannot have a certificate.
    pub fn endpoint(
        &self,
        node: Node,
        peer: &Peer,
        address: SocketAddr,
    ) -> Result<Endpoint, LinkError> {
        let (identity, secret) = self.identities.of(peer)?;
        let socket = Arc::new(self.sockets.bind(node, address));
        Endpoint::over(socket, &crypto::provider(), &identity, secret)
    }
}
