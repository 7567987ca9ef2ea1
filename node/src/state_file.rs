//! The interface to the one file in which an agent saves its objects, so that it can start while no
//! member answers. The kubelet has no equivalent. The agent encodes and verifies the content
//! itself.
//!
//! To seal the file, for example with a key from a TPM, wrap `DiskStateFile`: encrypt in `replace`
//! and decrypt in `read`. Check your type with `tools/contracts/src/state_file.rs`, and set it as
//! `state_file` and `cluster_file` in `Agent::open`.
use futures::future::BoxFuture;
use std::io;
use std::path::PathBuf;

/// Why the state file cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum StateFileError {
    #[error("cannot read {path}: {source}")]
    Read { path: PathBuf, source: io::Error },
    /// `operation` is a verb, such as `write` or `remove`.
    #[error("cannot {operation} {path}: {source}")]
    Change { operation: &'static str, path: PathBuf, source: io::Error },
}

/// Stores one byte string, which may contain Secrets, across reboots. Calls may block. The agent
/// never runs two changes at once.
pub trait StateFile: Send + Sync {
    /// Returns the content, or `None` if there is no file.
    fn read(&self) -> BoxFuture<'_, Result<Option<Vec<u8>>, StateFileError>>;
    /// Replaces the content. After `Ok` it survives a power loss. Otherwise the file has the old or
    /// the new content.
    fn replace(&self, content: Vec<u8>) -> BoxFuture<'_, Result<(), StateFileError>>;
    /// Removes the file, even from a full disk. After `Ok` a power loss does not bring it back.
    /// Idempotent.
    fn remove(&self) -> BoxFuture<'_, Result<(), StateFileError>>;
}
