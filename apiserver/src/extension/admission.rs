//! The client of admission webhooks: their configuration, the wire format and the calls. The
//! top-level module `admission` decides when a webhook is called, and what its answer changes.
pub(crate) mod cache;
pub(crate) mod review;
pub(crate) mod webhook;
