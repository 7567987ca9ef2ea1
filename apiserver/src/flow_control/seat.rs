//! The seats of requests: waits in the queues of `api::flow_control`, counts for the metrics, and
//! frees the seats of a request that ends or waits for somebody else.
use crate::flow_control::metrics::FlowMetrics;
use crate::flow_control::queues::{Queues, Rejection, SeatClaim, Ticket};
use crate::limits::holder::Holder;
use crate::limits::{REJECTION_DELAY, UNSEATED_REQUESTS_MAX};
use api::status::{Reason, Status};
use futures::FutureExt as _;
use parking_lot::Mutex;
use rt::IgnoreError as _;
use rt::fair::Slots;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::time::Duration;
use tokio::sync::oneshot;

/// The seats and queues of one server.
pub struct Dispatcher {
    queues: Mutex<Queues<oneshot::Sender<()>>>,
    /// The requests that have given their seats back. They still use memory.
    unseated: Slots<Holder>,
    /// The numbers of read-only and of mutating requests that have started.
    pub in_flight: [AtomicUsize; 2],
}

/// What a request needs before it starts.
pub struct Demand {
    pub dispatcher: Arc<Dispatcher>,
    pub metrics: Arc<FlowMetrics>,
    /// `None`: the request is exempt from the limits.
    pub claim: Option<SeatClaim>,
    pub holder: Holder,
    pub mutating: bool,
}

/// The seats of one request, until it is dropped. The default holds and counts nothing.
#[derive(Default)]
pub struct Seat {
    demand: Option<Demand>,
    /// The calls of `wait_for` that have not returned.
    absences: AtomicUsize,
}

impl Default for Dispatcher {
    fn default() -> Self {
        Self {
            queues: Mutex::default(),
            unseated: Slots::new(UNSEATED_REQUESTS_MAX),
            in_flight: Default::default(),
        }
    }
}

impl Dispatcher {
    /// Changes the queues, and wakes the requests that can start afterwards.
    pub fn change<T>(&self, change: impl FnOnce(&mut Queues<oneshot::Sender<()>>) -> T) -> T {
        let mut queues = self.queues.lock();
        let result = change(&mut queues);
        while let Some(request) = queues.dispatch() {
            request.send(()).ignore_error("an ended request frees its seats with its `Queued`");
        }
        result
    }
}

impl Seat {
    /// Waits for the seats of `demand`, at most for `patience`.
    ///
    /// # Errors
    /// 429 if the request cannot wait, or has waited too long.
    pub async fn take(demand: Demand, patience: Duration) -> Result<Self, Status> {
        let mut waited = Duration::ZERO;
        if let Some(claim) = demand.claim
            && !demand.dispatcher.change(|queues| queues.try_start(claim))
        {
            waited = Box::pin(demand.wait_in_queue(claim, patience)).await?;
        }
        demand.metrics.start(demand.seats(), waited);
        demand.in_flight().fetch_add(1, Relaxed);
        Ok(Self { demand: Some(demand), absences: AtomicUsize::new(0) })
    }

    /// Gives the seats back while `work` waits for another server, and takes them again at once.
    ///
    /// # Errors
    /// 429 if too many requests wait so, and the client has its share of them. If another client
    /// takes its place later, a write gets 504 instead, because a client repeats a 429.
    pub async fn wait_for<T>(&self, work: impl Future<Output = T>) -> Result<T, Status> {
        let Some(absence) = self.leave() else { return Ok(work.await) };
        let demand = absence.demand;
        let Some(slot) = demand.dispatcher.unseated.acquire_busy(demand.holder.clone()) else {
            return Err(demand.reject(Rejection::ConcurrencyLimit).await);
        };
        match slot.run(work).await {
            Some(result) => Ok(result),
            None if demand.mutating => {
                let message = "Timeout: the server is overloaded, and this client had the most \
                    requests that wait for other servers; the write may still be applied";
                Err(Status::new(504, Reason::Timeout, message).detailed())
            }
            None => Err(demand.reject(Rejection::ConcurrencyLimit).await),
        }
    }

    /// As `wait_for`, for the request's body. A request that waits for its client is the first to
    /// lose its place, and gets 429.
    pub async fn receive<T>(
        &self,
        mut body: impl Future<Output = Result<T, Status>> + Unpin,
    ) -> Result<T, Status> {
        if let Some(body) = (&mut body).now_or_never() {
            return body;
        }
        let Some(absence) = self.leave() else { return body.await };
        let demand = absence.demand;
        if let Some(slot) = demand.dispatcher.unseated.acquire(demand.holder.clone())
            && let Some(body) = slot.run(body).await
        {
            return body;
        }
        Err(Box::pin(demand.reject(Rejection::ConcurrencyLimit)).await)
    }

    fn leave(&self) -> Option<Absence<'_>> {
        let demand = self.demand.as_ref()?;
        let claim = demand.claim?;
        if self.absences.fetch_add(1, Relaxed) == 0 {
            demand.dispatcher.change(|queues| queues.release(claim));
            demand.metrics.seats.fetch_sub(claim.seats, Relaxed);
        }
        Some(Absence { demand, claim, absences: &self.absences })
    }
}

impl Drop for Seat {
    fn drop(&mut self) {
        let Some(demand) = &self.demand else { return };
        if let Some(claim) = demand.claim {
            demand.dispatcher.change(|queues| queues.release(claim));
        }
        demand.metrics.finish(demand.seats());
        demand.in_flight().fetch_sub(1, Relaxed);
    }
}

impl Demand {
    /// Returns how long the request has waited.
    async fn wait_in_queue(
        &self,
        claim: SeatClaim,
        patience: Duration,
    ) -> Result<Duration, Status> {
        let began = rt::now();
        let (send, dispatched) = oneshot::channel();
        let ticket = match self.dispatcher.change(|queues| queues.enqueue(claim, send)) {
            Ok(ticket) => ticket,
            Err(rejection) => return Err(self.reject(rejection).await),
        };
        self.metrics.queued.fetch_add(1, Relaxed);
        let mut queued = Queued { demand: self, claim, ticket: Some(ticket) };
        // If the level is deleted, the sender is dropped, and the request starts too.
        if rt::timeout(patience, dispatched).await.is_none() {
            drop(queued);
            self.metrics.count_rejection(Rejection::TimeOut);
            return Err(too_many_requests());
        }
        queued.ticket = None;
        Ok(rt::now().since(began))
    }

    /// The delay slows down a client that ignores `Retry-After`.
    async fn reject(&self, rejection: Rejection) -> Status {
        self.metrics.count_rejection(rejection);
        rt::sleep(REJECTION_DELAY).await;
        too_many_requests()
    }

    fn seats(&self) -> usize {
        self.claim.map_or(0, |claim| claim.seats)
    }

    fn in_flight(&self) -> &AtomicUsize {
        &self.dispatcher.in_flight[usize::from(self.mutating)]
    }
}

/// A request in a queue.
struct Queued<'a> {
    demand: &'a Demand,
    claim: SeatClaim,
    /// `None`: a `Seat` takes over.
    ticket: Option<Ticket>,
}

impl Drop for Queued<'_> {
    fn drop(&mut self) {
        self.demand.metrics.queued.fetch_sub(1, Relaxed);
        if let Some(ticket) = self.ticket {
            self.demand.dispatcher.change(|queues| queues.cancel(self.claim, ticket));
        }
    }
}

/// Takes the seats again when it is dropped.
struct Absence<'a> {
    demand: &'a Demand,
    claim: SeatClaim,
    absences: &'a AtomicUsize,
}

impl Drop for Absence<'_> {
    fn drop(&mut self) {
        if self.absences.fetch_sub(1, Relaxed) == 1 {
            self.demand.dispatcher.change(|queues| queues.resume(self.claim));
            self.demand.metrics.seats.fetch_add(self.claim.seats, Relaxed);
        }
    }
}

fn too_many_requests() -> Status {
    let mut status =
        Status::new(429, Reason::TooManyRequests, "Too many requests, please try again later.");
    status.retry_after_seconds = 1;
    status
}

#[cfg(test)]
mod tests {
    use super::*;
    use api::flow_control::priority_level::Limits;
    use model::object::Uid;
    use std::future::pending;
    use std::pin::pin;

    /// Takes seats on a server that has one.
    fn one_seat() -> impl AsyncFn(&str) -> Seat {
        let dispatcher = Arc::new(Dispatcher::default());
        let limits = Limits { nominal: 1, lendable: 0, upper: 1, flow_queue: 9, level_queue: 9 };
        dispatcher.change(|queues| queues.configure(&[(Uid(1), limits)].into()));
        async move |user| {
            let demand = Demand {
                dispatcher: dispatcher.clone(),
                metrics: Arc::default(),
                claim: Some(SeatClaim { level: Uid(1), flow: 0, seats: 1 }),
                holder: Holder::User(user.into()),
                mutating: true,
            };
            Seat::take(demand, Duration::from_secs(600)).await.expect("a seat")
        }
    }

    #[tokio::test]
    async fn a_request_that_waits_for_another_server_holds_no_seat() {
        let take = one_seat();
        let first = take("first").await;
        let mut second = pin!(take("second"));
        assert!(second.as_mut().now_or_never().is_none());

        let second = first.wait_for(second).await.expect("a place");
        drop(second);
        assert!(take("third").now_or_never().is_none(), "the first has its seat again");
        drop(first);
        assert!(take("third").now_or_never().is_some(), "the cancelled request holds nothing");
    }

    #[tokio::test]
    async fn a_write_that_loses_its_place_gets_no_code_that_clients_repeat() {
        let take = one_seat();
        let first = take("first").await;
        let wait = |_| first.wait_for(pending::<()>()).boxed();
        let mut waiting = futures::future::select_all((0..UNSEATED_REQUESTS_MAX).map(wait));
        assert!((&mut waiting).now_or_never().is_none());

        assert_eq!(take("second").await.wait_for(async { 7 }).await, Ok(7));
        assert_eq!(waiting.await.0.map_err(|status| status.code), Err(504));
    }
}
