//! Requests between members: their encoding, order and transport. The log stores entries and
//! votes in the same encoding.
pub(crate) mod append_order;
pub(crate) mod append_timeout;
pub(crate) mod codec;
pub(crate) mod commit_notices;
pub(crate) mod entry;
pub(crate) mod lost_entries;
pub(crate) mod transport;
