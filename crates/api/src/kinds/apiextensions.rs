//! Kinds of the API group `apiextensions`.
pub mod custom_resource_definition;
