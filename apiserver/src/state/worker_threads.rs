//! Runs CEL expressions and large requests without blocking the threads that serve the others.
use crate::limits::holder::Holder;
use crate::limits::{
    DECODED_BYTES_MAX, DECODED_BYTES_PER_QUEUE, WORKER_QUEUES, WORKER_THREADS_MAX,
    WORKER_THREADS_PER_QUEUE,
};
use api::status::Status;
use cel::Effort;
use futures::future::BoxFuture;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::sync::Arc;
use std::task::{Context, Poll, Wake, Waker};
use tokio::sync::{Notify, OwnedSemaphorePermit, Semaphore};

/// Limits the costly work that runs at once, and its memory.
pub(crate) struct WorkerThreads {
    expressions: SharedLimit,
    /// The threads of large requests. Such a request may wait for a thread of `expressions`, so one
    /// limit for both could deadlock.
    requests: SharedLimit,
    pub(crate) decoded_bytes: SharedLimit,
}

impl Default for WorkerThreads {
    fn default() -> Self {
        Self {
            expressions: SharedLimit::new(WORKER_THREADS_MAX, WORKER_THREADS_PER_QUEUE),
            requests: SharedLimit::new(WORKER_THREADS_MAX, WORKER_THREADS_PER_QUEUE),
            decoded_bytes: SharedLimit::new(DECODED_BYTES_MAX, DECODED_BYTES_PER_QUEUE),
        }
    }
}

impl WorkerThreads {
    /// Calls `work` with `inline`, which all evaluations of a request may share. If that effort is
    /// exhausted, calls it again on a blocking thread.
    ///
    /// # Errors
    /// 500 if the server stops meanwhile.
    pub(crate) async fn run<T: Send + 'static>(
        &self,
        holder: &Holder,
        inline: &mut Effort,
        work: impl Fn(&Effort) -> T + Send + 'static,
    ) -> Result<T, Status> {
        if !inline.is_exhausted() {
            let result = work(inline);
            if !inline.is_exhausted() {
                return Ok(result);
            }
        }

        self.expressions.on_thread(holder, move || work(&Effort::unlimited())).await
    }

    /// Polls `future` on a blocking thread. It holds no thread while it waits.
    ///
    /// # Errors
    /// 500 if it panics, or the server stops meanwhile.
    pub(crate) async fn drive<T: Send + 'static>(
        &self,
        holder: &Holder,
        mut future: BoxFuture<'static, T>,
    ) -> Result<T, Status> {
        let wakeup = Arc::new(Wakeup(Notify::new()));
        loop {
            let waker = Waker::from(wakeup.clone());
            let poll = move || (future.as_mut().poll(&mut Context::from_waker(&waker)), future);
            future = match self.requests.on_thread(holder, poll).await? {
                (Poll::Ready(result), _) => return Ok(result),
                (Poll::Pending, future) => future,
            };
            wakeup.0.notified().await;
        }
    }
}

struct Wakeup(Notify);

impl Wake for Wakeup {
    fn wake(self: Arc<Self>) {
        self.0.notify_one();
    }
}

/// A limit that all clients share. A client waits in its own queue first, so its flood of requests
/// cannot take the whole limit.
pub(crate) struct SharedLimit {
    all: Arc<Semaphore>,
    queues: [Arc<Semaphore>; WORKER_QUEUES],
    per_queue: usize,
}

impl SharedLimit {
    pub(crate) fn new(all: usize, per_queue: usize) -> Self {
        let queues = std::array::from_fn(|_| Arc::new(Semaphore::new(per_queue)));
        Self { all: Arc::new(Semaphore::new(all)), queues, per_queue }
    }

    /// Runs `work` on a blocking thread, once `holder` may have one.
    async fn on_thread<T: Send + 'static>(
        &self,
        holder: &Holder,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T, Status> {
        let permits = self.acquire(holder, 1).await;
        // The work keeps the permits, because it goes on if the request is cancelled.
        let done = rt::blocking("request worker", move || {
            let _permits = permits;
            work()
        });
        done.await.map_err(|_| Status::internal("the work on this request was interrupted; retry"))
    }

    /// Waits for `amount`, or for all that a queue may have if that is less.
    pub(crate) async fn acquire(
        &self,
        holder: &Holder,
        amount: usize,
    ) -> [OwnedSemaphorePermit; 2] {
        let amount = u32::try_from(amount.min(self.per_queue)).expect("the limits fit");
        let mut hasher = DefaultHasher::new();
        holder.hash(&mut hasher);
        let queue = &self.queues[(hasher.finish() % WORKER_QUEUES as u64) as usize];
        let own = queue.clone().acquire_many_owned(amount).await;
        let shared = self.all.clone().acquire_many_owned(amount).await;
        [own, shared].map(|permit| permit.expect("the semaphore is never closed"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::assert_matches;

    #[tokio::test]
    async fn a_client_that_blocks_its_threads_delays_no_other() {
        let workers = Arc::new(WorkerThreads::default());
        let mut releases = Vec::new();
        for _ in 0..2 * WORKER_THREADS_MAX {
            let (release, blocked) = std::sync::mpsc::channel::<()>();
            releases.push(release);
            let workers = workers.clone();
            let work = Box::pin(async move { blocked.recv() });
            rt::spawn(
                "hostile",
                async move { workers.drive(&Holder::User("a".into()), work).await },
            );
        }
        tokio::task::yield_now().await;

        let work = Box::pin(rt::sleep(std::time::Duration::from_millis(1)));
        workers.drive(&Holder::User("b".into()), work).await.expect("it runs");
    }

    #[tokio::test]
    async fn large_requests_with_costly_expressions_do_not_wait_for_each_other_for_ever() {
        let workers = Arc::new(WorkerThreads::default());
        let holder = Holder::Address(None);
        let requests = (0..4 * WORKER_THREADS_MAX).map(|_| {
            let inner = workers.clone();
            let work =
                async move { inner.expressions.on_thread(&Holder::Address(None), || ()).await };
            workers.drive(&holder, Box::pin(work))
        });
        let all = futures::future::try_join_all(requests);
        assert_matches!(rt::timeout(testing::TIMEOUT, all).await, Some(Ok(_)));
    }
}
