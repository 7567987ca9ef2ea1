//! The interface to an audit backend, and the audit configuration.
use api::audit::Policy;
use bytes::Bytes;
use futures::future::BoxFuture;
use std::sync::Arc;

/// An audit backend.
pub trait Sink: Send + Sync {
    /// Queues one line, including its newline. Returns `false` if the line was dropped.
    fn take(&self, line: Bytes) -> bool;

    /// A full sink in blocking mode returns a future that completes when it has capacity. `None`:
    /// no need to wait.
    fn wait_for_capacity(&self) -> Option<BoxFuture<'_, ()>> {
        None
    }
}

/// The audit policy and its backend.
#[derive(Clone)]
pub struct AuditConfig {
    pub policy: Arc<Policy>,
    pub sink: Arc<dyn Sink>,
}
