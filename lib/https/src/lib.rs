//! Outgoing HTTP: the TLS settings of every client, single connections, proxies, a client that
//! reuses connections, and the frames of a connection that is upgraded to SPDY. Servers and
//! clients also share the reader of bodies.
//! Sessions between members and nodes have their own settings, in `link`.
#![cfg_attr(not(test), warn(clippy::let_underscore_must_use, clippy::unused_result_ok))]
pub mod body;
mod client;
mod connection;
mod ecdsa;
mod machine;
mod proxy;
pub mod spdy;
#[cfg(test)]
mod tests;
mod tls;
mod verifier;

pub use client::Client;
pub use connection::{Protocol, Sender, Stream, connect, dial, root_cause};
pub use ecdsa::{PROVIDER, ring_provider};
pub use proxy::Proxy;
pub use tls::{Identity, Tls, TlsError, Trust, is_unknown_authority};
