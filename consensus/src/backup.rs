//! Copies of the log: a member exports them, a backup stores them, and a recovery or a simulation
//! starts from them.
pub(crate) mod export;
pub(crate) mod files;
pub(crate) mod import;
pub(crate) mod log;
pub(crate) mod period;
pub(crate) mod recovery;
mod rewrite;
pub(crate) mod verifier;
