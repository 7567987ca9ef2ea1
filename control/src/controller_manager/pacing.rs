//! Chooses how long a key rests after a decision, so that its next decision covers many changes.
//!
//! The first change after a rest is decided at once, and in a quiet cluster no cheap decision is
//! followed by a rest.
//!
//! The scheduler never rests.
use crate::limits::{
    BATCH_WRITES_MIN, BUSY_DECISIONS_MIN, BUSY_REST_MAX, COUNTED_WORK_MIN, REST_MAX, REST_PER_WORK,
};
use model::revision::Millis;
use std::time::Duration;

#[derive(Debug, Default)]
pub(super) struct Pacing {
    /// The number of the current second since the epoch.
    second: u64,
    /// The decisions with writes in that second, and in the one before.
    current: u64,
    previous: u64,
}

impl Pacing {
    /// Counts a decision, and returns its rest. For example, at 100 writing decisions a second, a
    /// key whose decision took 5 ms rests for 100 ms + 10 × 5 ms.
    pub(super) fn rest(&mut self, writes: usize, took: Duration, now: Millis) -> Duration {
        let second = now.0 / 1_000;
        if second != self.second {
            let previous = if second == self.second + 1 { self.current } else { 0 };
            *self = Self { second, current: 0, previous };
        }
        self.current += u64::from(writes > 0);
        if writes >= BATCH_WRITES_MIN {
            return Duration::ZERO;
        }

        let mut rest = Duration::ZERO;
        let decisions = self.current.max(self.previous);
        if decisions >= BUSY_DECISIONS_MIN {
            rest += Duration::from_millis(decisions).min(BUSY_REST_MAX);
        }
        if took >= COUNTED_WORK_MIN {
            rest += took.saturating_mul(REST_PER_WORK);
        }
        rest.min(REST_MAX)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_rest_only_while_many_decisions_write() {
        let mut pacing = Pacing::default();
        let mut rest = |writes, now| pacing.rest(writes, Duration::ZERO, Millis(now));
        assert!((0..1_000).all(|_| rest(0, 5_000).is_zero()));
        let rests: Vec<Duration> = (0..1_000).map(|_| rest(1, 5_000)).collect();
        assert_eq!(
            [rests[10], rests[99], rests[999]],
            [Duration::ZERO, Duration::from_millis(100), BUSY_REST_MAX]
        );
        assert_eq!([rest(0, 6_500), rest(0, 7_000)], [BUSY_REST_MAX, Duration::ZERO]);
    }

    #[test]
    fn a_long_decision_rests_unless_it_writes_a_batch() {
        let rest =
            |writes, took| Pacing::default().rest(writes, Duration::from_millis(took), Millis(0));
        assert_eq!([rest(1, 20), rest(1, 5_000)], [Duration::from_millis(200), REST_MAX]);
        assert_eq!([rest(1, 1), rest(BATCH_WRITES_MIN, 20)], [Duration::ZERO; 2]);
    }
}
