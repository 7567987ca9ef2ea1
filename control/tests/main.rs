//! The crate's integration tests, in one executable so that they are linked only once.
mod decide;
mod node_certificates;
mod node_restriction;
mod nodes;
mod quorum;
mod webhooks;
