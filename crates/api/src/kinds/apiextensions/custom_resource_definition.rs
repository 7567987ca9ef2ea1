//! The kind CustomResourceDefinition.
pub mod approval;
pub(crate) mod conversion;
pub mod names;
pub(crate) mod validation;
pub(crate) mod version;
