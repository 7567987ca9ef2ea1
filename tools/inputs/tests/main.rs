//! Generated inputs of a hostile client.
mod allocator;
mod growth;
mod removal;
mod server;
