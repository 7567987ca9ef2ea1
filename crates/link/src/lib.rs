//! Carries bytes between our own machines: QUIC sessions between members, and from nodes. It knows who the peer is, by
//! certificate, and nothing of what the bytes mean beyond `message`. The only user of quinn.
pub mod authority;
pub mod csr_signers;
pub mod datagrams;
pub mod error;
pub mod frame;
pub mod insecure_tls;
pub mod join;
pub mod limits;
pub mod memory;
pub mod message;
pub mod peer;
pub mod quic;
mod quinn_runtime;
pub mod renewal;
pub mod session;
pub mod sessions;
pub mod stateless_reset;
mod tls;
pub mod token;
mod validation;
mod x509_name;
