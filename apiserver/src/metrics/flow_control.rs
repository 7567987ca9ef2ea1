//! The counters of one flow schema, for the metrics `apiserver_flowcontrol_*`.
use super::Histogram;
use api::flow_control::queues::Rejection;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::time::Duration;

/// The label `reason`, in the order of `Rejection`.
pub(super) const REASONS: [&str; 3] = ["concurrency-limit", "queue-full", "time-out"];

#[derive(Default)]
pub struct FlowMetrics {
    pub queued: AtomicUsize,
    pub seats: AtomicUsize,
    pub(super) executing: AtomicUsize,
    pub(super) rejected: [AtomicUsize; REASONS.len()],
    /// The time in the queue of each request that has started.
    pub(super) waits: Histogram,
}

impl FlowMetrics {
    pub fn start(&self, seats: usize, waited: Duration) {
        self.waits.add(waited);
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
