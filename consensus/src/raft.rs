//! Implements the interfaces that openraft needs: log storage, state machine, network and runtime.
pub(crate) mod elections;
pub(crate) mod entry;
pub(crate) mod flush;
pub(crate) mod log_storage;
pub(crate) mod network;
pub(crate) mod role;
pub(crate) mod runtime;
pub(crate) mod state_machine;
pub(crate) mod types;
mod vote;
