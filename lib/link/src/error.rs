//! Errors of sessions, certificates and join tokens. Each message is one line.
use crate::frame::FrameError;
use std::fmt;

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum LinkError {
    /// The address is not `host:port`, or its host has no address.
    Address {
        address: String,
        why: String,
    },
    /// The UDP socket could not be bound.
    Bind {
        address: String,
        why: String,
    },
    /// Another process uses the address.
    AddressInUse {
        address: String,
    },
    /// The peer did not answer, or does not speak this protocol.
    Unreachable {
        address: String,
        why: String,
    },
    /// The peer's certificate is from another cluster, expired, missing, or for the wrong role.
    ForeignCluster(String),
    /// A local certificate or key cannot be used.
    Certificate(String),
    /// A join token that cannot be used.
    Token(String),
    /// A member rejected the join request with this message.
    Refused(String),
    /// The session has ended, with the peer's reason or the network error.
    Closed(String),
    Frame(FrameError),
}

impl fmt::Display for LinkError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Address { address, why } => {
                write!(f, "`{address}` is not a usable address (host:port): {why}")
            }
            Self::Bind { address, why } => {
                write!(
                    f,
                    "cannot listen on UDP {address}: {why}; choose an address of this machine, and \
                     a port that you may use"
                )
            }
            Self::AddressInUse { address } => {
                write!(
                    f,
                    "cannot listen on UDP {address}: it is in use; stop the process that uses it \
                     or choose another port"
                )
            }
            Self::Unreachable { address, why } => {
                write!(
                    f,
                    "{address} does not answer: {why}; check that a member runs there and that no \
                     firewall blocks UDP"
                )
            }
            Self::ForeignCluster(why) => {
                write!(f, "the peer's certificate is not valid for this cluster: {why}")
            }
            Self::Certificate(why) => {
                write!(f, "the certificate cannot be used: {why}; join again with a new token")
            }
            Self::Token(why) => write!(f, "the join token cannot be used: {why}"),
            Self::Refused(why) => f.write_str(why),
            Self::Closed(why) => write!(f, "the session has ended: {why}"),
            Self::Frame(error) => error.fmt(f),
        }
    }
}

impl std::error::Error for LinkError {}

impl From<FrameError> for LinkError {
    fn from(error: FrameError) -> Self {
        Self::Frame(error)
    }
}
