//! Implements the interfaces that openraft needs: log storage, state machine and network.
pub(crate) mod elections;
pub(crate) mod flush;
pub(crate) mod log_storage;
pub(crate) mod network;
pub(crate) mod role;
pub(crate) mod state_machine;
mod vote;
