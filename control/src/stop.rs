//! The shutdown signal for a member's tasks.
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use tokio::sync::Notify;

/// A signal that stays set once it is given. Clones share the signal.
#[derive(Clone, Debug, Default)]
pub struct Stop {
    shared: Arc<(AtomicBool, Notify)>,
}

impl Stop {
    /// Signals all tasks.
    pub fn stop(&self) {
        self.shared.0.store(true, Ordering::SeqCst);
        self.shared.1.notify_waiters();
    }

    #[must_use]
    pub fn stopping(&self) -> bool {
        self.shared.0.load(Ordering::SeqCst)
    }

    /// Waits for the signal.
    pub async fn stopped(&self) {
        let mut notified = std::pin::pin!(self.shared.1.notified());
        // Register before the check, so that no notification is missed.
        notified.as_mut().enable();
        if !self.stopping() {
            notified.await;
        }
    }

    /// Returns the output of `work`, or drops `work` and returns `None` if the stop comes first.
    pub async fn unless<T>(&self, work: impl Future<Output = T>) -> Option<T> {
        let work = std::pin::pin!(work);
        let stopped = async {
            self.stopped().await;
            None
        };
        rt::race(stopped, async { Some(work.await) }).await
    }
}
