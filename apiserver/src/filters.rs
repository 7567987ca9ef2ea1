//! Filters that a request passes before it reaches its handler.
pub(crate) mod confirmation;
pub mod impersonation;
pub mod timeout;
