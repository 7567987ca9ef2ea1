//! QUIC sessions between members, and between nodes and members, with the cluster's CA and join
//! tokens. Peers are identified by certificate. Only this crate uses quinn.
mod address_validation;
pub mod authority;
pub mod csr_signers;
pub mod datagrams;
pub mod error;
pub mod frame;
pub mod front_proxy;
pub mod join;
pub mod limits;
pub mod memory;
pub mod message;
pub mod peer;
pub mod quic;
mod quinn_runtime;
pub mod renewal;
mod rotation;
pub mod sealing;
pub mod session;
pub mod sessions;
pub mod stateless_reset;
mod steering;
mod tls;
pub mod token;
mod x509_name;
