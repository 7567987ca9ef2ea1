//! A thread of a loom model that sleeps until it is woken.
use loom::sync::Notify;
use std::sync::Arc;
use std::task::{Context, Poll, Wake, Waker};

struct NotifyWaker(Notify);

impl Wake for NotifyWaker {
    fn wake(self: Arc<Self>) {
        self.0.notify();
    }
}

/// Polls until the result is ready, and sleeps between polls until it is woken. loom reports a lost
/// wake-up as a deadlock.
pub fn wait_for<T>(mut poll: impl FnMut(&mut Context<'_>) -> Poll<T>) -> T {
    let notify = Arc::new(NotifyWaker(Notify::new()));
    let waker = Waker::from(notify.clone());
    let mut context = Context::from_waker(&waker);
    loop {
        if let Poll::Ready(found) = poll(&mut context) {
            return found;
        }
        notify.0.wait();
    }
}
