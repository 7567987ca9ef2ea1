//! Outgoing HTTP: the TLS settings of every client, Go's rules for addresses and proxies, single
//! connections, a client that reuses connections, retries, and the frames of a connection that is
//! upgraded to SPDY. Servers and clients also share the reader of bodies.
//! Sessions between members and nodes have their own settings, in `link`.
#![cfg_attr(not(test), warn(clippy::let_underscore_must_use, clippy::unused_result_ok))]
pub mod body;
mod causes;
mod client;
mod connection;
mod dialer;
mod ecdsa;
mod limits;
mod machine;
mod proxy;
mod proxy_rules;
pub mod retry;
pub mod spdy;
#[cfg(test)]
mod tests;
mod tls;
mod verifier;

pub use causes::{is_unknown_authority, root_cause};
pub use client::Client;
pub use connection::{Protocol, Sender, Stream, connect, dial};
pub use dialer::{DialError, dial_addresses};
pub use ecdsa::{PROVIDER, ring_provider};
pub use proxy::Proxy;
pub use proxy_rules::proxy_from_env;
pub use tls::{Identity, Tls, TlsError, Trust};
