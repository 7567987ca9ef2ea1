//! A number that only grows, such as the applied index. Tasks can wait until it reaches a value,
//! and each increase wakes only the tasks whose value was reached.
use parking_lot::Mutex;
use rt::IgnoreError as _;
use std::collections::BTreeMap;
use tokio::sync::oneshot;

#[derive(Default)]
pub(crate) struct Watermark {
    inner: Mutex<Inner>,
}

#[derive(Default)]
struct Inner {
    reached: u64,
    next: u64,
    /// Waiting tasks, by awaited value and then by order of arrival.
    waiting: BTreeMap<(u64, u64), oneshot::Sender<()>>,
}

impl Watermark {
    /// Raises the number to `value`. A smaller value changes nothing.
    pub(crate) fn raise(&self, value: u64) {
        let mut inner = self.inner.lock();
        inner.reached = inner.reached.max(value);
        while let Some(first) = inner.waiting.first_entry()
            && first.key().0 <= value
        {
            first.remove().send(()).ignore_error("the task may have cancelled its wait");
        }
    }

    pub(crate) fn reached(&self) -> u64 {
        self.inner.lock().reached
    }

    /// Returns once the number is at least `value`.
    pub(crate) async fn wait(&self, value: u64) {
        let receiver = {
            let mut inner = self.inner.lock();
            if inner.reached >= value {
                return;
            }
            let (sender, receiver) = oneshot::channel();
            let order = inner.next;
            inner.next += 1;
            inner.waiting.insert((value, order), sender);
            receiver
        };
        receiver.await.ignore_error("the sender lives as long as `self`");
    }
}

#[cfg(test)]
mod tests {
    use super::Watermark;
    use std::sync::Arc;

    #[tokio::test]
    async fn raising_wakes_the_waiters_whose_value_is_reached() {
        let watermark = Arc::new(Watermark::default());
        watermark.raise(3);
        watermark.wait(2).await;
        let waiter = rt::spawn("waiter", {
            let watermark = watermark.clone();
            async move { watermark.wait(9).await }
        });
        watermark.raise(8);
        watermark.raise(5);
        assert_eq!(watermark.reached(), 8);
        watermark.raise(9);
        waiter.await.expect("the waiter ends");
    }
}
