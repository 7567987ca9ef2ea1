//! Controls when a part of a task is polled.
use parking_lot::Mutex;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, Wake, Waker};

pin_project_lite::pin_project! {
    struct WhenWoken<F> {
        #[pin]
        future: F,
        signal: Arc<WakeSignal>,
        polls_max: u32,
    }
}

struct WakeSignal {
    is_set: AtomicBool,
    task: Mutex<Waker>,
}

impl Wake for WakeSignal {
    fn wake(self: Arc<Self>) {
        self.is_set.store(true, Ordering::SeqCst);
        let task = self.task.lock().clone();
        task.wake();
    }
}

/// Returns the output of `future`, which the task's other wake-ups do not poll. It saves time in a
/// task that races several large futures, of which usually one can go on.
pub fn when_woken<F: Future>(future: F) -> impl Future<Output = F::Output> {
    with_long_turns(future, 1)
}

/// Returns the output of `future`. If that yields, it continues at once, for up to `polls_max`
/// polls in a row. So it keeps up with its input when thousands of other tasks are ready.
pub fn with_long_turns<F: Future>(future: F, polls_max: u32) -> impl Future<Output = F::Output> {
    let signal = WakeSignal { is_set: true.into(), task: Waker::noop().clone().into() };
    WhenWoken { future, signal: signal.into(), polls_max }
}

impl<F: Future> Future for WhenWoken<F> {
    type Output = F::Output;

    fn poll(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<F::Output> {
        let mut this = self.project();
        this.signal.task.lock().clone_from(context.waker());
        for _ in 0..*this.polls_max {
            if !this.signal.is_set.swap(false, Ordering::SeqCst) {
                break;
            }
            let waker = this.signal.clone().into();
            if let Poll::Ready(output) = this.future.as_mut().poll(&mut Context::from_waker(&waker))
            {
                return Poll::Ready(output);
            }
        }
        Poll::Pending
    }
}

/// Lets the other tasks that are ready run first.
pub async fn yield_now() {
    let mut has_yielded = false;
    std::future::poll_fn(|task| {
        if std::mem::replace(&mut has_yielded, true) {
            return Poll::Ready(());
        }
        task.waker().wake_by_ref();
        Poll::Pending
    })
    .await;
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn only_its_own_wake_up_polls_the_future() {
        let (sender, mut receiver) = tokio::sync::oneshot::channel();
        let mut polls = 0;
        let counted = std::future::poll_fn(|context| {
            polls += 1;
            Pin::new(&mut receiver).poll(context)
        });
        let busy = async {
            for _ in 0..10 {
                yield_now().await;
            }
            sender.send(7).expect("the receiver waits");
            std::future::pending().await
        };
        assert_eq!(crate::race(when_woken(counted), busy).await, Ok(7));
        assert_eq!(polls, 2);
    }

    #[tokio::test]
    async fn a_long_turn_continues_after_a_yield_but_ends_at_its_limit() {
        let order = Mutex::new(String::new());
        let steps = async |name, count| {
            for _ in 0..count {
                order.lock().push(name);
                yield_now().await;
            }
        };
        crate::race(with_long_turns(steps('a', 7), 3), steps('b', 9)).await;
        assert_eq!(*order.lock(), "aaabaaaba");
    }
}
