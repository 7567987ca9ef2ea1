//! The interface to the one file in which an agent saves its objects, so that it can start while no
//! member answers. The kubelet has no equivalent. The agent encodes and verifies the content
//! itself.
use futures::future::BoxFuture;

/// Stores one byte string, which contains Secrets, across reboots. Calls may block. The agent never
/// runs two changes at once. Each error names the file and the cause.
pub trait StateFile: Send + Sync {
    /// Returns the content, or `None` if there is no file.
    fn read(&self) -> BoxFuture<'_, Result<Option<Vec<u8>>, String>>;
    /// Replaces the content. After `Ok` it survives a power loss. Otherwise the file has the old or
    /// the new content.
    fn replace(&self, content: Vec<u8>) -> BoxFuture<'_, Result<(), String>>;
    /// Removes the file, even from a full disk. After `Ok` a power loss does not bring it back.
    /// Idempotent.
    fn remove(&self) -> BoxFuture<'_, Result<(), String>>;
}
