//! Tests whose inputs are generated for each kind, and tests of memory under a counting allocator.
mod allocator;
mod fields;
mod growth;
mod network;
mod removal;
mod reviews;
mod server;
mod small_pieces;
mod stalled_bodies;
mod values;
