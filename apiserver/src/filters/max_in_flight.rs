//! Limits concurrent requests (Kubernetes' `maxinflight.go`), and shares the limit fairly between
//! clients. Read-only and mutating requests are counted separately; long-running requests are not
//! counted.
use crate::filters::holder::Holder;
use crate::limits::{EVICTED_WRITE_GRACE, MUTATIONS_IN_FLIGHT_MAX, READS_IN_FLIGHT_MAX};
use api::status::Status;
use futures::FutureExt as _;
use rt::fair::{Busy, Slot, Slots};
use std::sync::Arc;

/// The requests in flight.
pub struct MaxInFlight {
    reads: Pool,
    changes: Pool,
}

struct Pool {
    slots: Slots<Holder>,
    /// Each request has a clone, including those without a slot.
    count: Arc<()>,
}

/// Counts one request as in flight until dropped. The default counts nothing.
#[derive(Default)]
pub struct InFlightGuard {
    /// `None`: the request is exempt from the limit.
    slot: Option<Slot<Holder>>,
    busy: Option<Busy<Holder>>,
    mutating: bool,
    _count: Option<Arc<()>>,
}

impl Default for MaxInFlight {
    fn default() -> Self {
        let pool = |capacity| Pool { slots: Slots::new(capacity), count: Arc::default() };
        Self { reads: pool(READS_IN_FLIGHT_MAX), changes: pool(MUTATIONS_IN_FLIGHT_MAX) }
    }
}

impl MaxInFlight {
    /// Admits a request. One without a holder is always admitted, so that overload does not lock
    /// out administrators.
    ///
    /// # Errors
    /// 429 at the limit, if the holder already has its share.
    pub fn enter(&self, mutating: bool, holder: Option<Holder>) -> Result<InFlightGuard, Status> {
        let pool = if mutating { &self.changes } else { &self.reads };
        let slot = holder.map(|holder| pool.slots.acquire(holder).ok_or_else(too_many_requests));
        let slot = slot.transpose()?;
        let busy = slot.as_ref().map(Slot::busy);
        Ok(InFlightGuard { slot, busy, mutating, _count: Some(pool.count.clone()) })
    }

    /// The numbers of read-only and of mutating requests in flight.
    #[must_use]
    pub fn counts(&self) -> (usize, usize) {
        (Arc::strong_count(&self.reads.count) - 1, Arc::strong_count(&self.changes.count) - 1)
    }
}

impl InFlightGuard {
    /// Runs a step that changes nothing.
    ///
    /// # Errors
    /// The step's error, or 429 if another client takes the slot.
    pub async fn read<T>(
        &self,
        step: impl Future<Output = Result<T, Status>>,
    ) -> Result<T, Status> {
        let evicted = async {
            self.evicted().await;
            Err(too_many_requests())
        };
        rt::race(step, evicted).await
    }

    /// As `read`, for the request's body. A request that waits for its client is idle, so it is the
    /// first to lose its slot.
    pub async fn receive<T>(
        &mut self,
        mut body: impl Future<Output = Result<T, Status>> + Unpin,
    ) -> Result<T, Status> {
        if let Some(body) = (&mut body).now_or_never() {
            return body;
        }
        self.busy = None;
        let body = self.read(body).await;
        self.busy = self.slot.as_ref().map(Slot::busy);
        body
    }

    /// Runs the request's handler. The caller pins it, because it is too large to be moved.
    ///
    /// # Errors
    /// As `read`. A write that has begun never gets 429, after which its client would repeat it. It
    /// has `EVICTED_WRITE_GRACE` to finish, and then gets 504.
    pub async fn handle<T>(
        &self,
        handler: impl Future<Output = Result<T, Status>> + Unpin,
    ) -> Result<T, Status> {
        if !self.mutating {
            return self.read(handler).await;
        }
        if self.slot.as_ref().is_some_and(Slot::is_evicted) {
            return Err(too_many_requests());
        }
        let evicted = async {
            self.evicted().await;
            rt::sleep(EVICTED_WRITE_GRACE).await;
            let message = "Timeout: the server is overloaded, and this client had the most \
                requests in flight; the write may still be applied";
            Err(Status::new(504, "Timeout", message).detailed())
        };
        rt::race(handler, evicted).await
    }

    async fn evicted(&self) {
        match &self.slot {
            Some(slot) => slot.evicted().await,
            None => std::future::pending().await,
        }
    }
}

fn too_many_requests() -> Status {
    let mut status =
        Status::new(429, "TooManyRequests", "Too many requests, please try again later.");
    status.retry_after_seconds = 1;
    status
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::future::{pending, ready};

    fn user(name: &str) -> Option<Holder> {
        Some(Holder::User(name.into()))
    }

    fn fill(limit: &MaxInFlight, mutating: bool) -> Vec<InFlightGuard> {
        std::iter::from_fn(|| limit.enter(mutating, user("first")).ok()).collect()
    }

    #[test]
    fn only_exempt_requests_exceed_the_limit() {
        let limit = MaxInFlight::default();
        let guards = fill(&limit, true);
        let refused = limit.enter(true, user("first")).err().expect("at the limit");
        assert_eq!((refused.code, refused.retry_after_seconds), (429, 1));
        let (reader, operator) = (limit.enter(false, user("first")), limit.enter(true, None));
        assert!(reader.is_ok() && operator.is_ok());
        assert_eq!(limit.counts(), (1, MUTATIONS_IN_FLIGHT_MAX + 1));
        drop((guards, reader, operator));
        assert_eq!(limit.counts(), (0, 0));
    }

    #[tokio::test]
    async fn an_evicted_read_ends_and_a_write_that_has_begun_finishes() {
        let limit = MaxInFlight::default();
        let (reads, writes) = (fill(&limit, false), fill(&limit, true));
        let (commit, committed) = tokio::sync::oneshot::channel();
        let mut write = Box::pin(writes[0].handle(committed.map(Ok)));
        assert!((&mut write).now_or_never().is_none());

        assert!(limit.enter(false, user("second")).is_ok());
        assert!(limit.enter(true, user("second")).is_ok());
        let code = |result: Result<(), Status>| result.map_err(|status| status.code);
        assert_eq!(code(reads[0].handle(pending()).await), Err(429));
        assert_eq!(code(writes[0].handle(ready(Ok(()))).await), Err(429), "it has not begun");
        assert!((&mut write).now_or_never().is_none());
        commit.send(7).expect("the write waits");
        assert_eq!(write.await, Ok(Ok(7)));
    }
}
