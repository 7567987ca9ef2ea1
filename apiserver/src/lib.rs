//! The Kubernetes API over HTTPS. Reads are served from a view of the state, and writes become
//! commands in the log. The server has no persistent state of its own. Start reading at `server`.
pub mod admission;
pub mod audit;
pub mod authentication;
pub mod authorization;
pub mod bootstrap;
pub mod discovery;
pub mod encoding;
pub mod filters;
pub mod handlers;
pub mod http;
pub mod limits;
pub mod metrics;
pub mod outbound_https;
pub mod read;
pub mod request;
pub mod server;
pub mod state;
pub mod streams;
pub mod write;
