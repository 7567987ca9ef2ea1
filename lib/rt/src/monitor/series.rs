//! The definition of a metric, and the values of one of its series.
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

/// The buckets of a histogram end at 1 ms, 2 ms and so on to 8.192 s, as those of etcd.
pub(super) const BUCKETS: usize = 14;

/// The name, type and help text of a metric. Names follow Prometheus' conventions.
#[derive(Clone, Copy, Debug)]
pub struct Metric {
    pub(super) name: &'static str,
    pub(super) kind: Kind,
    pub(super) help: &'static str,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    Counter,
    Gauge,
    Histogram,
}

impl Metric {
    /// A number that only grows. Its name ends with `_total`.
    #[must_use]
    pub const fn counter(name: &'static str, help: &'static str) -> Self {
        Self { name, kind: Kind::Counter, help }
    }

    /// A number that may also fall.
    #[must_use]
    pub const fn gauge(name: &'static str, help: &'static str) -> Self {
        Self { name, kind: Kind::Gauge, help }
    }

    /// The distribution of a duration. Its name ends with `_seconds`.
    #[must_use]
    pub const fn histogram(name: &'static str, help: &'static str) -> Self {
        Self { name, kind: Kind::Histogram, help }
    }
}

/// One metric with one set of labels. Clones share their value.
#[derive(Clone, Debug, Default)]
pub struct Series(pub(super) Arc<Values>);

#[derive(Debug, Default)]
pub(super) struct Values {
    /// For a histogram, the sum in microseconds.
    pub(super) number: AtomicU64,
    /// The last one has no upper bound.
    pub(super) buckets: [AtomicU64; BUCKETS + 1],
}

impl Series {
    /// Raises a counter.
    pub fn add(&self, amount: u64) {
        self.0.number.fetch_add(amount, Relaxed);
    }

    /// Sets a gauge.
    pub fn set(&self, value: u64) {
        self.0.number.store(value, Relaxed);
    }

    /// Adds a duration to a histogram.
    pub fn observe(&self, duration: Duration) {
        let micros = u64::try_from(duration.as_micros()).unwrap_or(u64::MAX);
        let bucket = (0..BUCKETS).find(|bucket| micros <= 1_000 << bucket).unwrap_or(BUCKETS);
        self.0.buckets[bucket].fetch_add(1, Relaxed);
        self.add(micros);
    }
}
