//! Kinds of the API group `core`.
pub(crate) mod event;
pub mod pod;
pub(crate) mod service;
pub mod service_account;
