//! Exponential backoff: the delay before a retry doubles with each failure, up to a limit.
use std::time::Duration;

/// Returns `first`, doubled `doublings` times, but at most `max`. It never overflows.
#[must_use]
pub fn doubling(first: Duration, doublings: u32, max: Duration) -> Duration {
    first.saturating_mul(2_u32.saturating_pow(doublings)).min(max)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_delay_doubles_until_it_reaches_the_limit() {
        let delay = |count| doubling(Duration::from_secs(10), count, Duration::from_secs(300));
        let seconds = [0, 1, 4, 5, 64, u32::MAX].map(|count| delay(count).as_secs());
        assert_eq!(seconds, [10, 20, 160, 300, 300, 300]);
    }
}
