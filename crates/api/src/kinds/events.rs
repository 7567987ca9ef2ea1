//! Kinds of the API group `events`.
pub mod event;
