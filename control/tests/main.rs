//! The crate's integration tests, in one executable so that they are linked only once.
// To prove that a node's session is `Send`, the compiler descends through the whole API server.
#![recursion_limit = "256"]
mod decide;
mod log_collector;
mod node_certificates;
mod node_restriction;
mod nodes;
mod quorum;
mod webhooks;
