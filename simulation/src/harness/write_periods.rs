//! Records when a member works on write requests, for the invariant `no_late_write`.
use crate::world::clock::{Nanos, task_time};
use model::revision::Millis;
use parking_lot::Mutex;
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::Duration;

/// A clock drifts by less than one part in so many.
const DRIFT_PARTS: u32 = 500;
/// Both ends of a period are rounded down to milliseconds.
const ROUNDING: Duration = Duration::from_millis(2);

/// A shared list of periods on the member's wall clock.
#[derive(Clone, Default)]
pub(crate) struct WritePeriods {
    periods: Arc<Mutex<Vec<RangeInclusive<Millis>>>>,
}

/// A request in progress. Dropping it ends its period, also if the member is killed.
pub(super) struct OpenPeriod<'a> {
    all: &'a WritePeriods,
    position: usize,
    began: Nanos,
}

impl WritePeriods {
    /// Returns the periods in the order of their beginnings.
    pub(super) fn all(&self) -> Vec<RangeInclusive<Millis>> {
        self.periods.lock().clone()
    }

    /// Begins a period. The caller must run in the member's process.
    pub(super) fn begin(&self) -> OpenPeriod<'_> {
        let mut periods = self.periods.lock();
        periods.push(rt::wall()..=Millis(u64::MAX));
        OpenPeriod { all: self, position: periods.len() - 1, began: task_time() }
    }
}

impl Drop for OpenPeriod<'_> {
    fn drop(&mut self) {
        // The task that kills a member has another wall clock, so this uses the world's time.
        let took = Duration::from_nanos(task_time() - self.began);
        let period = &mut self.all.periods.lock()[self.position];
        let from = *period.start();
        *period = from..=from + (took + took / DRIFT_PARTS + ROUNDING);
    }
}
