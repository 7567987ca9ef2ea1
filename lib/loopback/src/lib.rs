//! Serves the clients that a command starts on its own machine, such as kubectl under `rutter asof`
//! or an operator under `rutter test`: a private port, and a private file for their kubeconfig.
#![cfg_attr(not(test), warn(clippy::let_underscore_must_use, clippy::unused_result_ok))]
pub mod forwarding;
mod listener;
mod temporary_file;

pub use listener::{Answering, LoopbackListener};
pub use temporary_file::{TemporaryFile, TemporaryFileError};
