//! Tries a user's manifests and programs on clusters that run in this process.
//!
//! - [`check`] finds the objects that an API server would refuse (`rutter check`).
//! - [`races`] finds the faults that an operator does not survive (`rutter test run --faults`).
//! - [`cluster`] starts the cluster of one test, and [`supervisor`] ends all of its processes.
//!
//! This crate reads no flags and no manifests, and prints nothing. Its callers do that.
#![cfg_attr(not(test), warn(clippy::let_underscore_must_use, clippy::unused_result_ok))]
pub mod check;
pub mod cluster;
mod error;
mod limits;
mod nodes;
pub mod races;
pub mod supervisor;

pub use error::TestError;
pub use limits::{NODES_MAX, REPEATS};
pub use nodes::NodeOptions;
