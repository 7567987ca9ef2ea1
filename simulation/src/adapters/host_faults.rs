//! Calls that hang and resources that run low on a simulated node.
use node::agent::pressure::Availability;
use parking_lot::{Mutex, MutexGuard};
use std::sync::Arc;
use std::time::Duration;

/// The interval at which a hanging call checks whether it may continue.
pub(super) const POLL_EVERY: Duration = Duration::from_millis(100);

/// A handle that the adapters of one node share. By default nothing hangs and no resource is low.
#[derive(Clone, Default)]
pub struct HostFaults(Arc<Mutex<ActiveHostFaults>>);

#[derive(Default)]
pub(crate) struct ActiveHostFaults {
    pub(crate) hanging: Vec<HostCall>,
    /// Every image pull fails.
    pub(crate) no_registry: bool,
    /// The time between a listing's snapshot of the containers and its return.
    pub(crate) listing_delay: Option<Duration>,
    /// The disk space that other programs use.
    pub(crate) other_file_bytes: u64,
    pub(crate) pids: Option<Availability>,
}

/// A call that can hang.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum HostCall {
    /// The pull of this image.
    Pull(String),
    /// The setup or refresh of the volumes of the pod with this name.
    Mount(String),
    /// The listing of the pod with this uid.
    ListPod(String),
    /// Any listing of containers or images.
    List,
    /// The reading of all containers' counters.
    Stats,
}

impl HostFaults {
    pub(crate) fn lock(&self) -> MutexGuard<'_, ActiveHostFaults> {
        self.0.lock()
    }

    /// Waits as long as the call hangs.
    pub(crate) async fn wait(&self, call: HostCall) {
        while self.lock().hanging.contains(&call) {
            rt::sleep(POLL_EVERY).await;
        }
    }

    /// Delays the return of a listing.
    pub(crate) async fn delay_listing(&self, uid: Option<&str>) {
        self.wait(HostCall::List).await;
        if let Some(uid) = uid {
            self.wait(HostCall::ListPod(uid.into())).await;
        }
        let delay = self.lock().listing_delay;
        if let Some(delay) = delay {
            rt::sleep(delay).await;
        }
    }
}

#[cfg(test)]
mod tests;
