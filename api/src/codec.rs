//! Decodes and encodes request and response bodies: JSON, YAML and protobuf.
pub mod json;
pub mod protobuf;
pub mod yaml;
