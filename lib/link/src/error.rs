//! Errors of sessions. Each message is one line.
use messages::frame::FrameError;

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum LinkError {
    /// The address is not `host:port`, or its host has no address.
    #[error("`{address}` is not a usable address (host:port): {why}")]
    Address { address: String, why: String },
    /// The UDP socket could not be bound.
    #[error(
        "cannot listen on UDP {address}: {why}; choose an address of this machine, and a port \
         that you may use"
    )]
    Bind { address: String, why: String },
    /// Another process uses the address.
    #[error(
        "cannot listen on UDP {address}: it is in use; stop the process that uses it or choose \
         another port"
    )]
    AddressInUse { address: String },
    /// The peer did not answer, or does not speak this protocol. A member's firewall knows a
    /// machine by its address, and opens the port to others only while a join token is valid.
    #[error(
        "{address} does not answer: {why}; check that a member runs there and that no firewall \
         blocks UDP; if this machine has a new address, a member behind a firewall admits it only \
         after `rutter token` has made a new join token"
    )]
    Unreachable { address: String, why: String },
    /// One side considers the other's certificate expired or not yet valid.
    #[error(
        "a certificate of the session with {address} is expired or not yet valid, so a clock is \
         probably wrong: this machine's shows {}; check it and that of {address}", now.rfc3339()
    )]
    Clock { address: String, now: model::revision::Millis },
    /// The peer's certificate is from another cluster, missing, or for the wrong role.
    #[error("the peer's certificate is not valid for this cluster: {0}")]
    ForeignCluster(String),
    #[error(transparent)]
    Pki(#[from] pki::error::PkiError),
    /// A member rejected the join request with this message.
    #[error("{0}")]
    Refused(String),
    /// The session has ended, with the peer's reason or the network error.
    #[error("the session has ended: {0}")]
    Closed(String),
    #[error(transparent)]
    Frame(#[from] FrameError),
}
