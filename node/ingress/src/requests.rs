//! Counts the results and the durations of the requests to one backend.
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

/// The class `n` has the durations below 2^n milliseconds, and the last one all others.
pub(crate) const DURATION_CLASSES: usize = 18;

/// The requests that a proxy has sent, or tried to send, to the endpoints of a backend.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct RequestCounts {
    pub served: u64,
    pub failed: u64,
    /// Those of `served` with a status from 400 to 499.
    pub refused: u64,
    /// The times until the head of the response, for the requests that have succeeded.
    pub durations: [u64; DURATION_CLASSES],
}

#[derive(Debug, Default)]
pub(crate) struct RequestCounter {
    failed: AtomicU64,
    refused: AtomicU64,
    durations: [AtomicU64; DURATION_CLASSES],
}

impl RequestCounter {
    /// Counts a response with this status code.
    pub(crate) fn add(&self, code: u16, duration: Duration) {
        let class = duration.as_millis().checked_ilog2().map_or(0, |bits| bits as usize + 1);
        let counter = match code {
            // Any client can get 501 or 505 from a healthy server.
            500 | 502..=504 => &self.failed,
            400..500 => &self.refused,
            _ => &self.durations[class.min(DURATION_CLASSES - 1)],
        };
        counter.fetch_add(1, Ordering::Relaxed);
    }

    /// Returns the counts since the last call, or `None` if there was no request.
    pub(crate) fn take(&self) -> Option<RequestCounts> {
        let take = |counter: &AtomicU64| counter.swap(0, Ordering::Relaxed);
        let failed = take(&self.failed);
        let refused = take(&self.refused);
        let durations = self.durations.each_ref().map(take);
        let served = refused + durations.iter().sum::<u64>();
        (served + failed > 0).then_some(RequestCounts { served, failed, refused, durations })
    }
}
