//! Validation that all kinds share: field errors, names, labels, metadata and addresses.
pub(crate) mod checks;
pub mod errors;
pub mod invalid;
pub(crate) mod ip;
pub(crate) mod labels;
pub(crate) mod metadata;
pub mod names;
pub(crate) mod path;
