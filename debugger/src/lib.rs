//! Answers questions about the log: what changed, why, how to take it back, and what would happen.
//!
//! This crate is pure. Each answer is a function of a [`past::Past`]. It writes nothing: the API
//! server sends the objects that it plans through the usual write path.
#![cfg_attr(not(test), warn(clippy::let_underscore_must_use, clippy::unused_result_ok))]
pub mod advice;
pub mod changes;
mod deletion;
pub mod describe;
pub mod forecast;
pub mod limits;
mod lookup;
pub mod moment;
pub mod operation;
pub mod past;
pub mod quoted_values;
pub mod reference;
pub mod scan;
#[cfg(any(test, feature = "testing"))]
pub mod testing;
pub mod trace;
pub mod undo;
pub mod verify;
pub mod why;
