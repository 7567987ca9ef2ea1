//! Measures how much of a program's output or requests fails, and finds out when that has changed.
//! Pure. A node and the ingress proxy use it as things happen, and `rutter why` on the output that
//! it is given.
#![cfg_attr(not(test), warn(clippy::let_underscore_must_use, clippy::unused_result_ok))]
mod formats;
pub mod output;
pub mod records;
pub mod recovery;
pub mod trend;
pub mod words;
