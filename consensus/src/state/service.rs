//! Which members serve clients: this one by its own reads, and the others by their reports.
use crate::limits::SERVICE_REPORT_DURATION;
use parking_lot::{Mutex, MutexGuard};
use std::collections::BTreeMap;
use std::sync::atomic::AtomicBool;
use tokio::sync::Notify;

#[derive(Default)]
pub(crate) struct ServiceState {
    /// This member's last check has failed.
    pub(crate) cannot_read: AtomicBool,
    /// Entries of this member's log have waited for seconds, and none was committed.
    pub(crate) cannot_write: AtomicBool,
    /// This member is about to stop.
    pub(crate) is_withdrawn: AtomicBool,
    /// Starts the next check at once.
    pub(crate) check_now: Notify,
    /// Each member's last report, and the time of its arrival.
    reports: Mutex<BTreeMap<u64, (bool, rt::Instant)>>,
}

impl ServiceState {
    pub(crate) fn receive(&self, from: u64, serves: bool) {
        self.reports().insert(from, (serves, rt::now()));
    }

    /// Whether the member serves, if it has said so recently.
    pub(crate) fn last_report(&self, id: u64) -> Option<bool> {
        let (serves, arrived) = *self.reports().get(&id)?;
        (rt::now().since(arrived) < SERVICE_REPORT_DURATION).then_some(serves)
    }

    fn reports(&self) -> MutexGuard<'_, BTreeMap<u64, (bool, rt::Instant)>> {
        self.reports.lock()
    }
}
