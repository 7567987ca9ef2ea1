//! Requests between members: their encoding, transport and server.
pub(crate) mod append_order;
pub(crate) mod append_timeout;
pub(crate) mod codec;
pub(crate) mod commit_notices;
mod lost_entries;
pub(crate) mod server;
pub(crate) mod transport;
