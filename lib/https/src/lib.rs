//! Outgoing HTTPS: the TLS settings of every client, and an HTTP client that reuses connections.
//! Sessions between members and nodes have their own settings, in `link`.
mod bundle;
mod client;
mod machine;
#[cfg(test)]
mod tests;
mod tls;
mod unverified;

pub use client::Client;
pub use tls::{Identity, Tls, TlsError, Trust};
