//! Runs CEL expressions without blocking the threads that serve requests.
use crate::filters::holder::Holder;
use crate::limits::{EXPRESSION_QUEUES, EXPRESSION_THREADS_MAX, EXPRESSION_THREADS_PER_QUEUE};
use api::status::Status;
use cel::Effort;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::sync::Arc;
use tokio::sync::Semaphore;

/// Limits the costly evaluations that run at once. A client waits in its own queue first, so its
/// flood of costly requests cannot take all threads.
pub(crate) struct ExpressionThreads {
    threads: Arc<Semaphore>,
    queues: [Arc<Semaphore>; EXPRESSION_QUEUES],
}

impl Default for ExpressionThreads {
    fn default() -> Self {
        Self {
            threads: Arc::new(Semaphore::new(EXPRESSION_THREADS_MAX)),
            queues: std::array::from_fn(|_| Arc::new(Semaphore::new(EXPRESSION_THREADS_PER_QUEUE))),
        }
    }
}

impl ExpressionThreads {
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

        let mut hasher = DefaultHasher::new();
        holder.hash(&mut hasher);
        let queue = &self.queues[(hasher.finish() % EXPRESSION_QUEUES as u64) as usize];
        let turn = queue.clone().acquire_owned().await.expect("the semaphore is never closed");
        let thread = self.threads.clone().acquire_owned().await;
        // The work keeps the permits, because it goes on if the request is cancelled.
        let done = rt::blocking("expressions", move || {
            let _permits = (turn, thread);
            work(&Effort::unlimited())
        });
        done.await.map_err(|_| Status::internal("evaluating expressions was interrupted; retry"))
    }
}
