//! QUIC sessions between members, and between nodes and members. Peers are identified by
//! certificate. Only this crate uses quinn.
#![cfg_attr(not(test), warn(clippy::let_underscore_must_use, clippy::unused_result_ok))]
mod address_validation;
pub mod copy;
pub mod datagrams;
pub mod error;
mod handshake_rate;
pub mod join;
pub mod limits;
pub mod memory;
pub mod peer;
pub mod quic;
mod quinn_runtime;
pub mod session;
pub mod sessions;
mod stateless_reset;
mod steering;
mod tls;
