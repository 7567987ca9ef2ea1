//! The cluster's time: the median of the members' wall clocks (as in TigerBeetle).
//!
//! A minority of wrong clocks has no effect. If the median jumps, the time goes on by the monotonic
//! clock, and follows only when the jump has lasted.
use crate::limits::{EARLIEST_TIME, JUMP_DELAY};
use model::revision::Millis;
use rt::Instant;
use store::time_jumps::{CLOCK_TOLERANCE, TimeJump};

/// What a wall clock showed at an instant of this member's monotonic clock.
#[derive(Clone, Copy, Debug)]
pub struct ClockReading {
    /// The wall clock.
    pub time: Millis,
    /// The monotonic clock.
    pub at: Instant,
}

impl ClockReading {
    /// Reads this machine's clocks.
    #[must_use]
    pub fn here() -> Self {
        Self { time: rt::wall(), at: rt::now() }
    }

    /// Returns what the wall clock shows at the later instant `at`, unless it jumps.
    #[must_use]
    pub fn project(self, at: Instant) -> Millis {
        self.time + at.since(self.at)
    }
}

/// One member's estimate of the cluster's time.
#[derive(Debug, Default)]
pub(crate) struct Clock {
    /// The clocks of the other voters that have answered.
    pub(crate) peers: Vec<ClockReading>,
    /// The instant of the first reading.
    began: Option<Instant>,
    /// The last median that was followed.
    followed: Option<ClockReading>,
    /// Since when the median has differed from `followed`.
    differs_since: Option<Instant>,
    /// The last jump that was followed.
    pub(crate) jump: Option<TimeJump>,
}

impl Clock {
    /// Returns the cluster's time at the reading `own`. `log_time` is the time of the newest entry,
    /// from which the time goes on if no clock is set.
    pub(crate) fn now(&mut self, own: ClockReading, log_time: impl FnOnce() -> Millis) -> Millis {
        let at = own.at;
        let is_starting = at.since(*self.began.get_or_insert(at)) < JUMP_DELAY;
        let expected = self.followed.unwrap_or(own).project(at);
        let Some(median) = self.median(own, expected) else {
            let time = expected.max(log_time());
            if time > expected || self.followed.is_none() {
                self.followed = Some(ClockReading { time, at });
            }
            self.differs_since = None;
            return time;
        };

        // A member that has just started has no earlier time that it could trust more.
        if !is_starting && !agree(median, expected) {
            if at.since(*self.differs_since.get_or_insert(at)) < JUMP_DELAY {
                return expected;
            }
            self.jump = Some(TimeJump { from: expected, to: median });
        }
        self.differs_since = None;
        self.followed = Some(ClockReading { time: median, at });
        median
    }

    /// Whether the last result of `now` is reliable enough to set the log's time back.
    pub(crate) fn is_steady(&self, at: Instant) -> bool {
        self.differs_since.is_none()
            && self.began.is_some_and(|began| at.since(began) >= JUMP_DELAY)
    }

    /// Returns the median of the clocks that are set, or `None` if none is. Of two middle clocks,
    /// it takes the one that is nearer to `expected`.
    fn median(&self, own: ClockReading, expected: Millis) -> Option<Millis> {
        let times = self.peers.iter().chain([&own]).map(|reading| reading.project(own.at));
        let mut times: Vec<Millis> = times.filter(|time| *time >= EARLIEST_TIME).collect();
        times.sort_unstable();
        let middle = times.get(times.len().checked_sub(1)? / 2..=times.len() / 2)?;
        middle.iter().copied().min_by_key(|time| time.0.abs_diff(expected.0))
    }
}

/// Whether two times differ by no more than the tolerance.
fn agree(first: Millis, second: Millis) -> bool {
    first.since(second).max(second.since(first)) <= CLOCK_TOLERANCE
}

#[cfg(test)]
mod tests {
    use super::*;

    const START: i64 = 1_800_000_000;
    const YEAR: i64 = 365 * 86_400;
    const UNSET: i64 = -START;

    /// Each step lasts some seconds, in which the clocks have these errors in seconds. The first
    /// clock is the member's own. Returns the error of the cluster's time after each step.
    fn errors(steps: &[(i64, &[i64])]) -> Vec<i64> {
        let mut clock = Clock::default();
        let mut second = 0_i64;
        let millis = |seconds: i64| Millis(seconds.cast_unsigned() * 1_000);
        let mut step = |(seconds, errors): &(i64, &[i64])| {
            let mut now = Millis(0);
            for _ in 0..*seconds {
                second += 1;
                let at = Instant(second.cast_unsigned() * 1_000_000_000);
                let read = |error: &i64| ClockReading { time: millis(START + second + error), at };
                clock.peers = errors[1..].iter().map(read).collect();
                now = clock.now(read(&errors[0]), || millis(START - 99));
            }
            now.0.cast_signed() / 1_000 - START - second
        };
        steps.iter().map(&mut step).collect()
    }

    #[test]
    fn a_minority_of_wrong_clocks_has_no_effect() {
        assert_eq!(errors(&[(1, &[YEAR, 1, 0]), (60, &[-YEAR, 1, 0])]), [1, 0]);
        assert_eq!(errors(&[(20, &[0, 0]), (60, &[YEAR, 0]), (60, &[0, -YEAR])]), [0, 0, 0]);
    }

    #[test]
    fn a_jump_is_followed_only_when_it_has_lasted() {
        let steps: &[(i64, &[i64])] = &[
            (20, &[0]),
            (4, &[YEAR]),
            (1, &[0]),
            (9, &[YEAR]),
            (3, &[YEAR]),
            (9, &[0]),
            (3, &[0]),
        ];
        assert_eq!(errors(steps), [0, 0, 0, 0, YEAR, YEAR, 0]);
    }

    #[test]
    fn clocks_that_are_not_set_are_ignored() {
        assert_eq!(errors(&[(60, &[UNSET, UNSET, 0])]), [0]);
        assert_eq!(errors(&[(20, &[0]), (600, &[UNSET])]), [0, 0]);
        assert_eq!(errors(&[(60, &[UNSET]), (20, &[0])]), [-100, 0], "it goes on from the log");
    }
}
