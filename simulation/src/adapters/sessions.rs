//! Simulated sessions (`Sessions` and `SessionTransport`): endpoints, handshakes and reliable,
//! ordered byte streams, without QUIC.
//!
//! Packets cross the simulated network and are retransmitted when lost. A session ends by idle
//! timeout, or by a reset from a restarted peer.
mod connection;
mod endpoint_state;
mod ordering;
mod routing;
mod stream;
pub(crate) mod tap;

use crate::world::trace::Node;
use connection::Connection;
use endpoint_state::SessionEnd;
use link::error::LinkError;
use link::limits::CONNECT_MAX;
use link::peer::Peer;
use link::session::{BoxFuture, Session};
use link::sessions::{IncomingSession, Sessions};
use parking_lot::Mutex;
use pki::authority::Identity;
use pki::error::PkiError;
pub use routing::Addresses;
use routing::{Listener, ProcessEndpoint, RETRANSMIT_MAX};
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject as _;
use std::sync::Arc;
use tokio::sync::{Mutex as AsyncMutex, mpsc, oneshot};

/// The endpoint of one process.
pub struct Endpoint {
    addresses: Addresses,
    process: ProcessEndpoint,
    peer: Peer,
    /// The certificate (DER) that servers see. They do not verify it.
    certificate: Mutex<Option<Vec<u8>>>,
    accept_queue: AsyncMutex<mpsc::UnboundedReceiver<IncomingSession>>,
}

impl Endpoint {
    /// Creates the endpoint of the current process on `node`, authenticated as `peer`. With an
    /// `address`, it also listens.
    #[must_use]
    pub fn new(addresses: &Addresses, node: Node, peer: Peer, address: Option<&str>) -> Self {
        let process = ProcessEndpoint { node, incarnation: addresses.world.incarnation(node) };
        let (accept_queue, receiver) = mpsc::unbounded_channel();
        if let Some(address) = address {
            addresses.open(address, Listener { process, peer: peer.clone(), accept_queue });
        }
        Self {
            addresses: addresses.clone(),
            process,
            peer,
            certificate: Mutex::default(),
            accept_queue: AsyncMutex::new(receiver),
        }
    }

    async fn dial(&self, address: &str) -> Result<Session, LinkError> {
        let unreachable = |why: String| LinkError::Unreachable { address: address.into(), why };
        let late = || unreachable(format!("no answer in {} seconds", CONNECT_MAX.as_secs()));
        rt::timeout(CONNECT_MAX, self.handshake(address)).await.ok_or_else(late)?
    }

    /// Performs a three-way handshake.
    async fn handshake(&self, address: &str) -> Result<Session, LinkError> {
        let here = self.process;
        loop {
            let known = self.addresses.at(address).map(|listener| listener.process.node);
            let Some(to) = known else {
                // No process has listened at this address yet.
                rt::sleep(RETRANSMIT_MAX).await;
                continue;
            };
            let (sender, response) = oneshot::channel();
            let addresses = self.addresses.clone();
            let own = self.peer.clone();
            let address = address.to_owned();
            let shown = self.certificate.lock().clone();
            self.addresses.send(here, async move {
                if !addresses.deliver(here, to, 0, || !sender.is_closed()).await {
                    return;
                }
                let listener = addresses.at(&address);
                let Some(listener) =
                    listener.filter(|listener| addresses.is_alive(listener.process))
                else {
                    return;
                };
                let (dialled, incoming) = session_pair(&addresses, (here, own), shown, &listener);
                // This fails if the listening process is exiting.
                let accepted = listener.accept_queue.send(incoming).is_ok();
                if accepted
                    && addresses
                        .deliver(listener.process, here.node, 1, || !sender.is_closed())
                        .await
                {
                    let _ = sender.send(dialled);
                }
            });
            if let Ok((session, done)) = response.await {
                let addresses = self.addresses.clone();
                self.addresses.send(here, async move {
                    if addresses.deliver(here, to, 2, || !done.is_closed()).await {
                        let _ = done.send(());
                    }
                });
                return Ok(session);
            }
            // No response: repeat the first packet until the timeout.
            rt::sleep(RETRANSMIT_MAX).await;
        }
    }
}

/// Creates both ends of a session: the client's session with a channel to confirm the handshake,
/// and the server's incoming session.
fn session_pair(
    addresses: &Addresses,
    (dialler, own): (ProcessEndpoint, Peer),
    certificate: Option<Vec<u8>>,
    listener: &Listener,
) -> ((Session, oneshot::Sender<()>), IncomingSession) {
    let (one, two) = SessionEnd::pair(addresses, dialler, listener.process);
    let one = Connection::new(one);
    let two = Connection::new(two);
    let (done, confirmed) = oneshot::channel();
    let session = |peer: Peer, handle: Connection| {
        let at = format!("node {}", handle.there().0);
        Session::new(peer, &at, Arc::new(handle))
    };
    let dialled = session(listener.peer.clone(), one);
    let served = session(own, two);
    let served = match certificate {
        Some(certificate) => served.with_certificate(&certificate),
        None => served,
    };
    let incoming: IncomingSession = Box::pin(async move {
        match rt::timeout(CONNECT_MAX, confirmed).await {
            Some(Ok(())) => Ok(served),
            _ => Err(LinkError::Unreachable {
                address: served.remote().into(),
                why: "its handshake took too long".into(),
            }),
        }
    });
    ((dialled, done), incoming)
}

impl Sessions for Endpoint {
    fn connect<'a>(&'a self, address: &'a str) -> BoxFuture<'a, Result<Session, LinkError>> {
        Box::pin(self.dial(address))
    }

    fn accept(&self) -> BoxFuture<'_, Option<IncomingSession>> {
        Box::pin(async move { self.accept_queue.lock().await.recv().await })
    }

    fn renew(&self, identity: &Identity) -> Result<(), LinkError> {
        let der = CertificateDer::from_pem_slice(identity.certificate_pem.as_bytes());
        let der = der.map_err(|error| LinkError::Pki(PkiError::Certificate(error.to_string())))?;
        *self.certificate.lock() = Some(der.to_vec());
        Ok(())
    }
}

#[cfg(test)]
mod tests;
