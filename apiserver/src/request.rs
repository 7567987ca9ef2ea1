//! The parsed request: its path, options and handler, and the facts that the filters collect about
//! it. Nothing here depends on `ServerState`; a request whose kind is known is in `resource`.
pub(crate) mod admission_record;
pub(crate) mod attributes;
pub(crate) mod context;
pub(crate) mod draft;
pub(crate) mod handler;
pub mod info;
pub mod options;
pub(crate) mod public_paths;
pub(crate) mod unconfirmed_write;
