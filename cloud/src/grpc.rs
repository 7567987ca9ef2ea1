//! `rutter.cloud.v1` over gRPC, as `cloud.proto` defines it: the members' client, and a server for
//! providers that are written in Rust.
mod calls;
mod client;
mod server;
mod socket;
mod wire;

pub use client::{CloudEndpoint, GrpcCloud, TlsFiles};
pub use server::{serve, serve_connection};
pub use socket::listen;
