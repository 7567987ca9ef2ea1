//! The counters of one flow schema, for the metrics `apiserver_flowcontrol_*`.
use crate::flow_control::queues::Rejection;
use crate::metrics::BOUNDS_MS;
use rt::monitor::{Metric, Series};
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::time::Duration;

/// The label `reason`, in the order of `Rejection`.
pub(crate) const REASONS: [&str; 3] = ["concurrency-limit", "queue-full", "time-out"];

pub(crate) const WAITS: Metric = Metric::histogram_with_bounds(
    "apiserver_flowcontrol_request_wait_duration_seconds",
    "Time in the queue of the requests that have started.",
    &BOUNDS_MS,
);

pub struct FlowMetrics {
    pub queued: AtomicUsize,
    pub seats: AtomicUsize,
    pub(crate) executing: AtomicUsize,
    pub(crate) rejected: [AtomicUsize; REASONS.len()],
    /// The time in the queue of each request that has started.
    pub(crate) waits: Series,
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
