//! A queue from many producers to one worker, for group commit. Items that arrive while the worker
//! is busy form its next batch. It needs no timer and no runtime. `tests/loom_work_queue.rs` checks
//! every interleaving.
use crate::sync::{Mutex, MutexGuard};
use std::future::poll_fn;
use std::sync::PoisonError;
use std::task::{Context, Poll, Waker};

/// Work of kind `T` that waits for the worker.
#[derive(Debug)]
pub struct WorkQueue<T> {
    inner: Mutex<Inner<T>>,
}

#[derive(Debug)]
struct Inner<T> {
    waiting: Vec<T>,
    waker: Option<Waker>,
    closed: bool,
    /// The worker's error. After it is set, new items are refused.
    failed: Option<String>,
}

impl<T> Default for WorkQueue<T> {
    fn default() -> Self {
        Self {
            inner: Mutex::new(Inner {
                waiting: Vec::new(),
                waker: None,
                closed: false,
                failed: None,
            }),
        }
    }
}

impl<T> WorkQueue<T> {
    fn lock(&self) -> MutexGuard<'_, Inner<T>> {
        self.inner.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Adds an item.
    ///
    /// # Errors
    /// Returns the item and the reason if the worker has failed.
    pub fn push(&self, item: T) -> Result<(), (T, String)> {
        let mut inner = self.lock();
        if let Some(error) = inner.failed.clone() {
            return Err((item, error));
        }
        inner.waiting.push(item);
        wake(inner);
        Ok(())
    }

    /// Closes the queue. The worker ends after the remaining items.
    pub fn close(&self) {
        let mut inner = self.lock();
        inner.closed = true;
        wake(inner);
    }

    /// Waits for items and takes all of them. The result is empty only when the queue is closed.
    pub async fn next(&self) -> Vec<T> {
        poll_fn(|context| self.poll(context)).await
    }

    fn poll(&self, context: &mut Context<'_>) -> Poll<Vec<T>> {
        let mut inner = self.lock();
        if inner.waiting.is_empty() && !inner.closed {
            if cfg!(feature = "weakened") {
                // An item that arrives here wakes no worker. The loom test must find this bug.
                drop(inner);
                inner = self.lock();
            }
            inner.waker = Some(context.waker().clone());
            return Poll::Pending;
        }
        Poll::Ready(std::mem::take(&mut inner.waiting))
    }

    /// Records the worker's failure and returns the waiting items. Later items are refused.
    pub fn fail(&self, error: &str) -> Vec<T> {
        let mut inner = self.lock();
        inner.failed = Some(error.to_owned());
        std::mem::take(&mut inner.waiting)
    }
}

/// Wakes the worker, with nothing locked.
fn wake<T>(mut inner: MutexGuard<'_, Inner<T>>) {
    let waker = inner.waker.take();
    drop(inner);
    if let Some(waker) = waker {
        waker.wake();
    }
}
