//! The DNS server of a node, and the supervisor that keeps it running.
pub mod answer;
mod forward;
pub mod server;
pub mod supervisor;
