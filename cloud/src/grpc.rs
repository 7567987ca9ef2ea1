//! `rutter.cloud.v1` over gRPC, as `cloud.proto` defines it: the members' client, and a server for
//! providers that are written in Rust.
mod calls;
mod client;
mod server;
mod status;

pub use client::{CloudEndpoint, GrpcCloud, TlsFiles};
pub use grpc::socket::listen;
pub use server::{serve, serve_connection};
