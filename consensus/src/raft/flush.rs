//! Group commit. One thread flushes all appended entries and notifies their callers; entries that
//! arrive meanwhile form the next batch. It uses no timer, and a slow disk blocks only this thread.
//!
//! A caller must write to the log before it joins the queue. The thread takes the waiting callers
//! first and flushes afterwards, so the flush covers the writes of all callers that it notifies.
use crate::limits::NO_SPACE_PAUSE;
use crate::state::{Health, MemberState};
use crate::types::Types;
use openraft::storage::IOFlushed;
use rt::IgnoreError as _;
use std::io;
use std::sync::Arc;
use store::log::Log;
use store::log::error::LogError;
use store::work_queue::WorkQueue;
use tokio::sync::{mpsc, oneshot};

/// A caller to notify when all earlier appends are durable.
pub(crate) enum FlushWaiter {
    /// openraft waits to acknowledge appended entries.
    Append(IOFlushed<Types>),
    /// Nobody waits for this flush.
    NoCaller,
    /// A task waits in `until_durable`.
    Caller(oneshot::Sender<io::Result<()>>),
}

impl FlushWaiter {
    fn complete(self, result: Result<(), &str>) {
        let result = result.map_err(io::Error::other);
        match self {
            Self::Append(callback) => callback.io_completed(result),
            Self::NoCaller => {}
            Self::Caller(caller) => caller.send(result).ignore_error("the caller may have stopped"),
        }
    }
}

/// The callers that wait for the next flush.
pub(crate) type FlushQueue = WorkQueue<FlushWaiter>;

/// Times the pauses between attempts on a full disk, because the flush thread has no timers.
pub(crate) struct Pauses(mpsc::UnboundedSender<oneshot::Sender<()>>);

impl Pauses {
    pub(crate) fn start() -> Self {
        let (sender, mut requests) = mpsc::unbounded_channel::<oneshot::Sender<()>>();
        rt::spawn("flush pauses", async move {
            while let Some(request) = requests.recv().await {
                rt::sleep(NO_SPACE_PAUSE).await;
                drop(request);
            }
        });
        Self(sender)
    }

    async fn wait(&self) {
        let (request, ended) = oneshot::channel();
        self.0.send(request).ignore_error("there is no pause once the task has ended");
        ended.await.ignore_error("the task drops the request to end the pause");
    }
}

/// Registers a caller for the next flush. If the disk has failed, the caller gets the error at
/// once.
pub(crate) fn wait(queue: &FlushQueue, waiting: FlushWaiter) {
    if let Err((waiting, error)) = queue.push(waiting) {
        waiting.complete(Err(&error));
    }
}

/// Waits until everything that was written to the log before this call is durable.
pub(crate) async fn until_durable(queue: &FlushQueue) -> io::Result<()> {
    let (sender, receiver) = oneshot::channel();
    wait(queue, FlushWaiter::Caller(sender));
    receiver.await.map_err(|_| io::Error::other("the log's flush thread has stopped"))?
}

/// Flushes until the queue is closed. If the disk fails, the member becomes unhealthy and all later
/// flushes fail. If it is full and the reserve is used up, the flush waits for space.
pub(crate) async fn run(
    queue: Arc<FlushQueue>,
    log: Log,
    shared: Arc<MemberState>,
    pauses: Pauses,
) {
    loop {
        // All callers that arrived during the previous flush share this one. An empty batch means
        // that the queue is closed, and gets one last flush.
        let waiting = queue.next().await;
        let last = waiting.is_empty();

        // After `NoSpace` nothing was lost, so the flush can be repeated.
        shared.metrics.begin_sync();
        let mut result = log.flush();
        shared.note_disk(&log);
        while result == Err(LogError::NoSpace) && shared.unhealthy_reason().is_none() {
            pauses.wait().await;
            result = log.flush();
            shared.note_disk(&log);
        }
        // A simulated disk cannot block, so its time passes here, before any caller is notified.
        let latency = log.simulated_latency();
        if !latency.is_zero() {
            rt::sleep(latency).await;
        }
        shared.metrics.end_sync();

        match result {
            Ok(()) => complete_all(waiting, Ok(())),
            // A failed sync cannot be repeated, so the callers that have arrived since fail too.
            Err(error) => {
                let error = error.to_string();
                shared.mark_unhealthy(Health::Disk(error.clone()));
                let more = queue.fail(&error);
                complete_all(waiting.into_iter().chain(more), Err(&error));
            }
        }
        if last {
            const CLOSED: &str = "the log is closed";
            complete_all(queue.fail(CLOSED), Err(CLOSED));
            return;
        }
    }
}

/// Gives each caller the result of a flush.
fn complete_all(waiters: impl IntoIterator<Item = FlushWaiter>, result: Result<(), &str>) {
    for waiter in waiters {
        waiter.complete(result);
    }
}
