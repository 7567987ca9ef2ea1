//! The definition of a metric, and the values of one of its series.
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

/// The upper bounds of etcd's histograms.
const BOUNDS_MS: [u64; 14] = [1, 2, 4, 8, 16, 32, 64, 128, 256, 512, 1_024, 2_048, 4_096, 8_192];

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
    Histogram { bounds_ms: &'static [u64] },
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
        Self::histogram_with_bounds(name, help, &BOUNDS_MS)
    }

    /// A histogram whose buckets end at these ascending bounds.
    #[must_use]
    pub const fn histogram_with_bounds(
        name: &'static str,
        help: &'static str,
        bounds_ms: &'static [u64],
    ) -> Self {
        Self { name, kind: Kind::Histogram { bounds_ms }, help }
    }
}

/// One metric with one set of labels. Clones share their value.
#[derive(Clone, Debug)]
pub struct Series(pub(super) Arc<Values>);

#[derive(Debug)]
pub(super) struct Values {
    /// For a histogram, the sum in microseconds.
    pub(super) number: AtomicU64,
    pub(super) bounds_ms: &'static [u64],
    /// The last one has no upper bound.
    pub(super) buckets: Box<[AtomicU64]>,
}

/// A series that no report reads.
impl Default for Series {
    fn default() -> Self {
        Self::new(&Metric::counter("", ""))
    }
}

impl Series {
    /// Returns a series outside of any monitor. Its owner adds it to reports.
    #[must_use]
    pub fn new(metric: &Metric) -> Self {
        let bounds_ms = match metric.kind {
            Kind::Histogram { bounds_ms } => bounds_ms,
            Kind::Counter | Kind::Gauge => &[],
        };
        let buckets = (0..=bounds_ms.len()).map(|_| AtomicU64::new(0)).collect();
        Self(Arc::new(Values { number: AtomicU64::new(0), bounds_ms, buckets }))
    }

    /// The number of durations in a histogram.
    #[must_use]
    pub fn observations(&self) -> u64 {
        self.0.buckets.iter().map(|bucket| bucket.load(Relaxed)).sum()
    }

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
        let bucket = self.0.bounds_ms.partition_point(|bound| bound * 1_000 < micros);
        self.0.buckets[bucket].fetch_add(1, Relaxed);
        self.add(micros);
    }
}
