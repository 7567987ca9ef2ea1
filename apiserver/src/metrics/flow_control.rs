//! The counters of one flow schema, for the metrics `apiserver_flowcontrol_*`.
use super::BOUNDS_MS;
use crate::filters::queues::Rejection;
use rt::monitor::{Metric, Series};
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::time::Duration;

/// The label `reason`, in the order of `Rejection`.
pub(super) const REASONS: [&str; 3] = ["concurrency-limit", "queue-full", "time-out"];

pub(super) const WAITS: Metric = Metric::histogram_with_bounds(
    "apiserver_flowcontrol_request_wait_duration_seconds",
    "Time in the queue of the requests that have started.",
    &BOUNDS_MS,
);

pub struct FlowMetrics {
    pub queued: AtomicUsize,
    pub seats: AtomicUsize,
    pub(super) executing: AtomicUsize,
    pub(super) rejected: [AtomicUsize; REASONS.len()],
    /// The time in the queue of each request that has started.
    pub(super) waits: Series,
}

impl Default for FlowMetrics {
    fn default() -> Self {
        Self {
            queued: 0.into(),
            seats: 0.into(),
            executing: 0.into(),
            rejected: Default::default(),
            waits: Series::new(&WAITS),
        }
    }
}

impl FlowMetrics {
    pub fn start(&self, seats: usize, waited: Duration) {
        self.waits.observe(waited);
        self.executing.fetch_add(1, Relaxed);
        self.seats.fetch_add(seats, Relaxed);
    }

    pub fn finish(&self, seats: usize) {
        self.executing.fetch_sub(1, Relaxed);
        self.seats.fetch_sub(seats, Relaxed);
    }

    pub fn count_rejection(&self, rejection: Rejection) {
        self.rejected[rejection as usize].fetch_add(1, Relaxed);
    }
}
