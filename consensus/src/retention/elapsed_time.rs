//! The time by which retention judges the age of entries. It follows a jump forward of the log's
//! time only after the monotonic clock has run for a while, so that a wrong clock deletes nothing.
use crate::state::clock::ClockReading;
use model::revision::Millis;
use std::time::Duration;

/// The slowest reading of the log's time in the current period and in the one before.
#[derive(Debug, Default)]
pub(super) struct ElapsedTime {
    previous: Option<ClockReading>,
    /// With the start of the period.
    current: Option<(ClockReading, rt::Instant)>,
}

impl ElapsedTime {
    /// Returns a time that is not after `log`, and that follows from the readings of at least
    /// `period`. Returns `None` until the first period has passed.
    pub(super) fn confirmed(&mut self, log: ClockReading, period: Duration) -> Option<Millis> {
        let (slowest, began) = self.current.get_or_insert((log, log.at));
        if log.time < slowest.project(log.at) {
            *slowest = log;
        }
        let time = slowest.project(log.at);
        if log.at.since(*began) >= period {
            self.previous = Some(*slowest);
            self.current = Some((log, log.at));
        }
        Some(self.previous?.project(log.at).min(time))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the confirmed second for each reading. They are a second apart.
    fn confirmed<const N: usize>(log_seconds: [u64; N]) -> [Option<u64>; N] {
        let mut elapsed = ElapsedTime::default();
        let mut at = rt::Instant(0);
        log_seconds.map(|second| {
            at = at.after(Duration::from_secs(1));
            let log = ClockReading { time: Millis(second * 1_000), at };
            elapsed.confirmed(log, Duration::from_secs(3)).map(|time| time.0 / 1_000)
        })
    }

    #[test]
    fn a_jump_forward_counts_only_when_it_has_lasted() {
        assert_eq!(confirmed([0, 1, 2, 3, 904, 905, 6])[3..], [3, 4, 5, 6].map(Some));
        assert_eq!(confirmed([900, 901, 902, 3]), [None, None, None, Some(3)]);
        assert_eq!(confirmed([0, 901, 902, 903, 904, 905, 906])[5..], [5, 906].map(Some));
    }
}
