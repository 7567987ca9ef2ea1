//! Handlers of requests that do not read or write a plain object.
pub mod binding;
pub mod component_status;
pub mod eviction;
pub mod non_resource;
pub mod operator;
pub mod reviews;
pub mod scale;
pub mod token;
