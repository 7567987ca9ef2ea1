//! Limits concurrent requests (Kubernetes' `maxinflight.go`). Read-only and mutating requests are
//! counted separately; long-running requests are not counted.
use crate::limits::{MUTATIONS_IN_FLIGHT_MAX, READS_IN_FLIGHT_MAX};
use api::status::Status;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

/// Counters of the requests in flight.
#[derive(Default)]
pub struct MaxInFlight {
    reads: AtomicUsize,
    changes: AtomicUsize,
}

/// Counts one request as in flight until dropped.
pub struct InFlightGuard {
    counters: Arc<MaxInFlight>,
    mutating: bool,
}

impl MaxInFlight {
    fn counter(&self, mutating: bool) -> (&AtomicUsize, usize) {
        if mutating {
            (&self.changes, MUTATIONS_IN_FLIGHT_MAX)
        } else {
            (&self.reads, READS_IN_FLIGHT_MAX)
        }
    }

    /// Admits a request. An `exempt` request is always admitted, so that overload does not lock out
    /// administrators.
    ///
    /// # Errors
    /// 429 at the limit.
    pub fn enter(self: &Arc<Self>, mutating: bool, exempt: bool) -> Result<InFlightGuard, Status> {
        let (counter, limit) = self.counter(mutating);
        if counter.fetch_add(1, Ordering::Relaxed) >= limit && !exempt {
            counter.fetch_sub(1, Ordering::Relaxed);
            let mut status =
                Status::new(429, "TooManyRequests", "Too many requests, please try again later.");
            status.retry_after_seconds = 1;
            return Err(status);
        }
        Ok(InFlightGuard { counters: self.clone(), mutating })
    }

    /// The numbers of read-only and of mutating requests in flight.
    #[must_use]
    pub fn counts(&self) -> (usize, usize) {
        (self.reads.load(Ordering::Relaxed), self.changes.load(Ordering::Relaxed))
    }
}

impl Drop for InFlightGuard {
    fn drop(&mut self) {
        self.counters.counter(self.mutating).0.fetch_sub(1, Ordering::Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_exempt_requests_exceed_the_limit() {
        let counters = Arc::new(MaxInFlight::default());
        let guards: Vec<InFlightGuard> = (0..MUTATIONS_IN_FLIGHT_MAX)
            .map(|_| counters.enter(true, false).expect("below the limit"))
            .collect();
        let refused = counters.enter(true, false).err().expect("at the limit");
        assert_eq!((refused.code, refused.retry_after_seconds), (429, 1));
        let (reader, operator) = (counters.enter(false, false), counters.enter(true, true));
        assert!(reader.is_ok() && operator.is_ok());
        assert_eq!(counters.counts(), (1, MUTATIONS_IN_FLIGHT_MAX + 1));
        drop((guards, reader, operator));
        assert_eq!(counters.counts(), (0, 0));
    }
}
