//! Which members serve clients: this one by its own reads, and the others by their reports.
use crate::limits::{SERVICE_REPORT_DURATION, SUBMIT_TIMEOUT};
use parking_lot::{Mutex, MutexGuard};
use std::collections::BTreeMap;
use std::sync::atomic::AtomicBool;
use tokio::sync::Notify;

#[derive(Default)]
pub(crate) struct ServiceState {
    /// This member's last check has failed.
    pub(crate) cannot_read: AtomicBool,
    /// This member is about to stop.
    pub(crate) is_withdrawn: AtomicBool,
    /// Starts the next check at once.
    pub(crate) check_now: Notify,
    /// Each member's last report, and the time of its arrival.
    reports: Mutex<BTreeMap<u64, (bool, rt::Instant)>>,
    /// The applied index, and since when later entries are known to wait for it to grow.
    waiting: Mutex<Option<(u64, rt::Instant)>>,
}

impl ServiceState {
    /// Records the index after which entries wait at `now`, or that none waits. Returns whether
    /// they have waited after this index for too long.
    pub(super) fn is_stuck_at(&self, applied: Option<u64>, now: rt::Instant) -> bool {
        let mut waiting = self.waiting.lock();
        let known = waiting.filter(|(index, _)| Some(*index) == applied);
        *waiting = known.or(applied.map(|index| (index, now)));
        waiting.is_some_and(|(_, since)| now.since(since) > SUBMIT_TIMEOUT / 2)
    }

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

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::Duration;

    #[test]
    fn writes_are_stuck_from_five_seconds_after_the_first_look_until_an_entry_is_applied() {
        let service = ServiceState::default();
        for (millis, applied, is_stuck) in [
            (0, Some(7), false),
            (4_900, Some(7), false),
            (5_100, Some(7), true),
            (5_200, Some(8), false),
            (10_300, Some(8), true),
            // A new leader has removed the waiting entries, and later ones begin their own wait.
            (10_400, None, false),
            (10_500, Some(8), false),
        ] {
            let now = rt::Instant(0).after(Duration::from_millis(millis));
            assert_eq!(service.is_stuck_at(applied, now), is_stuck, "at {millis} ms");
        }
    }
}
