//! Waits for the first of two futures. Unlike tokio's `select!`, it polls them in a fixed order,
//! which keeps simulations deterministic.
use std::pin::pin;
use std::task::Poll;

/// Returns the output of the future that finishes first, and drops the other. `first` is always
/// polled before `second`, so it wins if both are ready. Nest calls to race more futures.
pub async fn race<T>(first: impl Future<Output = T>, second: impl Future<Output = T>) -> T {
    let (mut first, mut second) = (pin!(first), pin!(second));
    std::future::poll_fn(|context| match first.as_mut().poll(context) {
        Poll::Pending => second.as_mut().poll(context),
        ready => ready,
    })
    .await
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
