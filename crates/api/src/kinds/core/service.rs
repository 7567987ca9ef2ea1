//! The kind Service.
pub(crate) mod validation;
