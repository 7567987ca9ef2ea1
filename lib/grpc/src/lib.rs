//! gRPC through tonic, without generated code: for CRI, CSI, devices, probes and cloud providers.
#![cfg_attr(not(test), warn(clippy::let_underscore_must_use, clippy::unused_result_ok))]
mod client;
mod codec;
mod fixed_headers;
mod server;
pub mod socket;

pub use client::Client;
pub use prost::Message;
pub use server::{Handler, decode, serve, serve_connection, serve_one_method};
pub use tonic::{Code, Status};

/// Defines protobuf messages. Each field has its tag, and then its encoding in prost's terms.
/// The calling crate must depend on prost.
#[macro_export]
macro_rules! protobuf_messages {
    ($(
        $(#[$attribute:meta])*
        struct $name:ident {$(
            $(#[doc = $doc:literal])*
            #[$tag:literal, $($encoding:tt)*] $field:ident: $type:ty,
        )*}
    )*) => {$(
        #[derive(Clone, PartialEq, $crate::Message)]
        $(#[$attribute])*
        pub struct $name {
            $($(#[doc = $doc])* #[prost($($encoding)*, tag = $tag)] pub $field: $type,)*
        }
    )*};
}
