//! The write path: create, update, patch, apply and delete.
pub mod delete_collection;
pub mod metadata;
pub mod quota;
pub mod submit;
