//! Decides when a fact begins and ends.
//!
//! A fact begins with the first high reading, because the program may be killed a moment later. It
//! ends when the readings have been low for its kind's recovery time. In between, its record stays
//! the same, so neither a steady nor a flapping value causes a write.
use super::kind::FactKind;
use super::record::FactRecord;
use model::revision::Millis;

/// One measurement, compared with its thresholds.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum FactReading {
    /// The predicate has the figures. Except for a certificate it is in the past tense, because it
    /// is not updated.
    High {
        container: Option<String>,
        predicate: String,
    },
    /// As `High`, for a measurement that knows since when it is so.
    HighSince {
        container: Option<String>,
        predicate: String,
        onset: Millis,
    },
    /// Between the thresholds: a fact that holds goes on, but none begins.
    Elevated,
    Low,
    /// There are too few samples so far.
    Unknown,
}

/// The shares of a limit at which a fact begins, and below which it ends.
#[derive(Clone, Copy, Debug)]
pub struct Thresholds {
    pub begin_percent: u8,
    pub end_percent: u8,
}

impl Thresholds {
    /// Compares `used` with `limit`. Under a limit of zero, every reading is low.
    pub fn compare(self, used: u64, limit: u64, describe: impl FnOnce() -> String) -> FactReading {
        let percent = (u128::from(used) * 100).checked_div(limit.into()).unwrap_or(0);
        if percent >= self.begin_percent.into() {
            FactReading::High { container: None, predicate: describe() }
        } else if percent >= self.end_percent.into() {
            FactReading::Elevated
        } else {
            FactReading::Low
        }
    }
}

/// Follows one fact of one object. All times are those of the wall clock.
#[derive(Clone, Debug)]
pub struct FactTracker {
    kind: FactKind,
    record: Option<FactRecord>,
    /// The time of the last high or elevated reading.
    elevated_at: Millis,
}

impl FactTracker {
    #[must_use]
    pub fn new(kind: FactKind) -> Self {
        Self { kind, record: None, elevated_at: Millis::EPOCH }
    }

    /// Returns `None` if the threshold was never crossed.
    #[must_use]
    pub fn record(&self) -> Option<&FactRecord> {
        self.record.as_ref()
    }

    /// Continues from a record that another process has written. The recovery time counts from the
    /// fact's beginning, so restarts cannot prolong a fact.
    pub fn adopt(&mut self, stored: FactRecord) {
        assert_eq!(stored.kind, self.kind);
        if self.record.as_ref() != Some(&stored) {
            self.elevated_at = stored.since;
            self.record = Some(stored);
        }
    }

    /// Takes a reading, and returns whether the record has changed.
    pub fn observe(&mut self, reading: FactReading, now: Millis) -> bool {
        // A clock that was set back must not keep the fact until the old time returns.
        self.elevated_at = self.elevated_at.min(now);
        match reading {
            FactReading::High { container, predicate } => {
                self.elevated_at = now;
                self.begin(container, predicate, now)
            }
            FactReading::HighSince { container, predicate, onset } => {
                self.elevated_at = now;
                // The end of the last one is written, so this one cannot begin earlier.
                let ended = self.record.as_ref().map_or(Millis::EPOCH, |record| record.since);
                self.begin(container, predicate, onset.max(ended).min(now))
            }
            FactReading::Elevated => {
                self.elevated_at = now;
                false
            }
            FactReading::Low if now.since(self.elevated_at) >= self.kind.recovery_time() => {
                self.end(now)
            }
            FactReading::Low | FactReading::Unknown => false,
        }
    }

    /// Ends the fact at once, and returns whether it held.
    pub fn end(&mut self, now: Millis) -> bool {
        let Some(record) = self.record.as_mut().filter(|record| record.holds) else { return false };
        record.holds = false;
        record.since = whole_seconds(now);
        record.predicate = if self.kind.is_about_certificate() {
            format!("no longer {}", record.predicate)
        } else {
            format!("{}, but that has ended", record.predicate)
        };
        true
    }

    fn begin(&mut self, container: Option<String>, predicate: String, now: Millis) -> bool {
        if let Some(holding) = self.record.as_ref().filter(|record| record.holds) {
            // New figures belong to the same fact, but a new date means another certificate.
            let is_replaced = self.kind.is_about_certificate() && holding.predicate != predicate;
            if !is_replaced {
                return false;
            }
        }
        let since = whole_seconds(now);
        self.record =
            Some(FactRecord { kind: self.kind, holds: true, since, container, predicate });
        true
    }
}

/// Timestamps of the API have no fraction, and a record must equal its stored form.
fn whole_seconds(time: Millis) -> Millis {
    Millis(time.0 - time.0 % 1_000)
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use serde_json::json;

    const KIND: FactKind = FactKind::MemoryNearLimit;

    fn observe(tracker: &mut FactTracker, second: u64, percent: u64) -> bool {
        let thresholds = Thresholds { begin_percent: 85, end_percent: 75 };
        let reading = thresholds.compare(percent, 100, || format!("reached {percent}"));
        tracker.observe(reading, Millis(second * 1_000 + 7))
    }

    #[test]
    fn a_fact_begins_at_the_upper_threshold_and_ends_after_a_time_below_the_lower_one() {
        let mut tracker = FactTracker::new(KIND);
        let readings = [(0, 84), (5, 85), (10, 99), (500, 75), (619, 74), (620, 74), (625, 84)];
        let changes = readings.map(|(second, percent)| observe(&mut tracker, second, percent));
        assert_eq!(changes, [false, true, false, false, false, true, false]);
        assert_eq!(tracker.record().expect("a record").predicate, "reached 85, but that has ended");
    }

    #[test]
    fn a_clock_that_is_set_back_does_not_keep_a_fact() {
        let mut tracker = FactTracker::new(KIND);
        assert!(observe(&mut tracker, 1_000_000, 90));
        assert!(!observe(&mut tracker, 0, 0));
        assert!(observe(&mut tracker, 120, 0));
    }

    proptest! {
        #[test]
        fn writes_are_bounded_and_every_fact_ends_whatever_the_readings_and_restarts(
            steps in prop::collection::vec((1..90_u64, 50..100_u64, any::<bool>()), 0..200),
        ) {
            let recovery = KIND.recovery_time().as_secs();
            let mut tracker = FactTracker::new(KIND);
            let mut second = 0;
            let mut writes = Vec::new();
            for (pause, percent, restarts) in steps {
                second += pause;
                if restarts && let Some(record) = tracker.record().cloned() {
                    tracker = FactTracker::new(KIND);
                    for stored in FactRecord::of_conditions(&json!([record.to_condition()])) {
                        tracker.adopt(stored);
                    }
                    prop_assert_eq!(tracker.record(), Some(&record));
                }
                if observe(&mut tracker, second, percent) {
                    writes.push(second);
                }
                prop_assert!(percent < 85 || tracker.record().is_some_and(|record| record.holds));
            }
            prop_assert!(writes.windows(3).all(|times| times[2] - times[0] >= recovery));

            observe(&mut tracker, second + recovery, 0);
            prop_assert!(tracker.record().is_none_or(|record| !record.holds));
        }
    }
}
