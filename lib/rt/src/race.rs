//! Waits for the first of two futures. Unlike tokio's `select!`, it polls them in a fixed order,
//! which keeps simulations deterministic.
use std::pin::Pin;
use std::task::{Context, Poll};

pin_project_lite::pin_project! {
    /// An `async fn` would hold each future twice: as its argument, and pinned.
    struct Race<A, B> {
        #[pin]
        first: A,
        #[pin]
        second: B,
    }
}

/// Returns the output of the future that finishes first. `first` is always polled before `second`,
/// so it wins if both are ready. Nest calls to race more futures.
pub fn race<T>(
    first: impl Future<Output = T>,
    second: impl Future<Output = T>,
) -> impl Future<Output = T> {
    Race { first, second }
}

impl<T, A: Future<Output = T>, B: Future<Output = T>> Future for Race<A, B> {
    type Output = T;

    fn poll(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<T> {
        let this = self.project();
        match this.first.poll(context) {
            Poll::Pending => this.second.poll(context),
            ready => ready,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::race;
    use std::future::{pending, ready};

    #[tokio::test]
    async fn the_first_ready_future_wins_and_later_ones_are_not_polled() {
        assert_eq!(race(pending(), race(ready(2), ready(3))).await, 2);
        assert_eq!(race(ready(1), async { panic!("the second future was polled") }).await, 1);
    }
}
