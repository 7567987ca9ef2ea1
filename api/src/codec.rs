//! Decodes and encodes request and response bodies: JSON, YAML and protobuf.
pub(crate) mod depth;
pub mod json;
pub mod parsed;
pub mod protobuf;
pub mod yaml;
