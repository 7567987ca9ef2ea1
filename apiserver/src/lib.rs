//! The Kubernetes API over HTTPS. Reads are served from a view of the state, and writes become
//! commands in the log. The server has no persistent state of its own. Start reading at `server`.
#![cfg_attr(not(test), warn(clippy::let_underscore_must_use, clippy::unused_result_ok))]
pub mod admission;
pub mod audit;
pub mod authentication;
pub mod authorization;
pub mod bootstrap;
pub mod discovery;
mod encoding;
pub mod encryption;
pub mod extension;
mod filters;
mod handlers;
pub mod http;
mod limits;
mod metrics;
pub mod node_access;
mod read;
pub mod request;
pub mod server;
pub mod state;
mod streams;
mod write;

pub use admission::plugin_names;
