//! The parsed request: its path, options, kind and user, and the metadata of its object.
pub(crate) mod admission_record;
pub(crate) mod context;
pub(crate) mod draft;
pub(crate) mod handler;
pub mod info;
pub(crate) mod metadata;
pub mod options;
pub(crate) mod resolve;
pub(crate) mod resource;
pub(crate) mod scopes;
pub(crate) mod unconfirmed_write;
