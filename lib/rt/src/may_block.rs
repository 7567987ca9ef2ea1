//! Runs futures that make blocking system calls, with few threads.
//!
//! tokio's blocking pool starts a thread whenever none is idle. When 500 pods sync at once, that
//! would be 500 threads, each with its own stack and its own pages of the allocator. So only a few
//! polls begin at a time. A poll that takes long no longer counts among them, because a call that
//! hangs must delay no other task.
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Wake, Waker};
use std::time::Duration;
use tokio::sync::{Notify, Semaphore};

/// The polls that may run at once, without the slow ones.
const QUICK_POLLS: usize = 4;
/// A poll that takes longer is waiting for a disk or a server, or hangs. If 100 calls begin to hang
/// at once, the other tasks wait for half a second.
const SLOW_POLL: Duration = Duration::from_millis(20);

static TURNS: Semaphore = Semaphore::const_new(QUICK_POLLS);

struct Woken(Notify);

impl Wake for Woken {
    fn wake(self: Arc<Self>) {
        self.0.notify_one();
    }
}

/// Polls `task` on the blocking pool each time that it is woken, until it ends or panics.
pub(crate) async fn run(mut task: Pin<Box<dyn Future<Output = ()> + Send>>) {
    let woken = Arc::new(Woken(Notify::new()));
    loop {
        let turn = TURNS.acquire().await;
        let waker = Waker::from(woken.clone());
        let mut poll = tokio::task::spawn_blocking(move || {
            task.as_mut().poll(&mut Context::from_waker(&waker)).is_pending().then_some(task)
        });
        let quick_result = crate::timeout(SLOW_POLL, &mut poll).await;
        drop(turn);
        let result = match quick_result {
            Some(result) => result,
            None => poll.await,
        };

        // After a panic, the task's handle returns `JoinError`.
        let Ok(Some(unfinished)) = result else { return };
        task = unfinished;
        woken.0.notified().await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::spawn_may_block;
    use std::collections::BTreeSet;

    #[tokio::test]
    async fn a_burst_of_quick_calls_needs_few_threads() {
        let call = || async {
            std::thread::park_timeout(Duration::from_millis(2));
            format!("{:?}", std::thread::current().id())
        };
        let tasks: Vec<_> = (0..300).map(|_| spawn_may_block("quick", call())).collect();
        let mut threads = BTreeSet::new();
        for task in tasks {
            threads.insert(task.await.expect("ends"));
        }
        // On a busy machine, some calls count as slow.
        assert!(threads.len() <= 8 * QUICK_POLLS, "{} threads", threads.len());
    }

    #[tokio::test]
    async fn calls_that_hang_do_not_stop_the_others() {
        let mut releases = Vec::new();
        for _ in 0..3 * QUICK_POLLS {
            let (release, released) = std::sync::mpsc::channel::<()>();
            releases.push(release);
            spawn_may_block("hangs", async move { released.recv() });
        }
        assert_eq!(spawn_may_block("quick", async { 7 }).await.ok(), Some(7));
    }
}
