//! Limits concurrent requests (Kubernetes' `maxinflight.go`). Read-only and mutating requests are counted separately;
//! long-running requests are not counted.
use crate::limits::{CHANGES_IN_FLIGHT_MAX, READS_IN_FLIGHT_MAX};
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
    flight: Arc<MaxInFlight>,
    mutating: bool,
}

impl MaxInFlight {
    fn counter(&self, mutating: bool) -> (&AtomicUsize, usize) {
        if mutating { (&self.changes, CHANGES_IN_FLIGHT_MAX) } else { (&self.reads, READS_IN_FLIGHT_MAX) }
    }

    /// Admits a request. An `exempt` request is always admitted, so that overload does not lock out administrators.
    ///
    /// # Errors
    /// 429 at the limit.
    pub fn enter(self: &Arc<Self>, mutating: bool, exempt: bool) -> Result<InFlightGuard, Status> {
        let (counter, most) = self.counter(mutating);
        if counter.fetch_add(1, Ordering::Relaxed) >= most && !exempt {
            counter.fetch_sub(1, Ordering::Relaxed);
            let mut status = Status::new(429, "TooManyRequests", "Too many requests, please try again later.");
            status.retry_after_seconds = 1;
            return Err(status);
        }
        Ok(InFlightGuard { flight: self.clone(), mutating })
    }

    /// The numbers of read-only and of mutating requests in flight.
    #[must_use]
    pub fn now(&self) -> (usize, usize) {
        (self.reads.load(Ordering::Relaxed), self.changes.load(Ordering::Relaxed))
    }
}

impl Drop for InFlightGuard {
    fn drop(&mut self) {
        self.flight.counter(self.mutating).0.fetch_sub(1, Ordering::Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_crowd_waits_and_an_operator_does_not() {
        let flight = Arc::new(MaxInFlight::default());
        let crowd: Vec<InFlightGuard> =
            (0..CHANGES_IN_FLIGHT_MAX).map(|_| flight.enter(true, false).expect("below the limit")).collect();
        let refused = flight.enter(true, false).err().expect("at the limit");
        assert_eq!((refused.code, refused.retry_after_seconds), (429, 1));
        let (reader, operator) = (flight.enter(false, false), flight.enter(true, true));
        assert!(reader.is_ok() && operator.is_ok());
        assert_eq!(flight.now(), (1, CHANGES_IN_FLIGHT_MAX + 1));
        drop((crowd, reader, operator));
        assert_eq!(flight.now(), (0, 0));
    }
}
