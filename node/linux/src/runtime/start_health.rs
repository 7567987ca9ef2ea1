//! Connects the embedded runtime with the task that runs trial pods.
use rt::IgnoreError as _;
use tokio::sync::{Notify, watch};

#[derive(Default)]
pub(crate) struct StartHealth {
    /// Notified when a sandbox or a container does not start. The pod itself may be the cause.
    pub(crate) failed: Notify,
    /// Why no pod can start.
    pub(crate) problem: watch::Sender<Option<String>>,
}

impl StartHealth {
    /// Ends with the next change of `problem` after this call.
    pub(super) fn changed(&self) -> impl Future<Output = ()> + use<> {
        let mut problem = self.problem.subscribe();
        async move { problem.changed().await.ignore_error("the runtime has ended") }
    }
}
