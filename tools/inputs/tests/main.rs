//! Tests whose inputs are generated for each kind.
mod allocator;
mod fields;
mod growth;
mod removal;
mod reviews;
mod server;
