//! Follows the output of one run of a container, from the moment at which it is ready.
use crate::records::OutputRecord;
use crate::trend::{Tally, Trend};
use model::revision::Millis;
use std::time::Duration;

/// The mistakes of single clients cause errors on any day, but seldom in this share of the records.
const FAILURES_STEP_PERCENT: u64 = 15;
/// Clients cause most statuses from 400 to 499, so only a rise to most requests counts.
pub const REFUSALS_STEP_PERCENT: u64 = 60;
/// The time for which a run is observed before it counts as failing from its start.
const START: Duration = Duration::from_secs(20);
const START_FAILURES_MIN: u64 = 3;

/// The trends in the records of one run.
#[derive(Clone, Debug)]
pub struct OutputTrends {
    /// Of failures among all records but details.
    pub failures: Trend,
    /// Of the statuses from 400 to 499 among the requests.
    pub refusals: Trend,
    /// It has a rise only if the run has printed mostly failures since it was ready.
    pub failures_from_start: Trend,
    ready: Millis,
    /// The records of the time `START`. `None` afterwards.
    start: Option<Tally>,
}

impl OutputTrends {
    /// Begins a run that has no predecessor.
    #[must_use]
    pub fn new(ready: Millis) -> Self {
        Self {
            failures: Trend::new(FAILURES_STEP_PERCENT, ready),
            refusals: Trend::new(REFUSALS_STEP_PERCENT, ready),
            // No share can rise by more than all events.
            failures_from_start: Trend::new(200, ready),
            ready,
            start: Some(Tally::default()),
        }
    }

    /// Begins in the middle of a run, whose start says nothing more.
    #[must_use]
    pub fn midway(now: Millis) -> Self {
        Self { start: None, ..Self::new(now) }
    }

    /// Begins a run that replaces this one, and is compared with its usual output.
    #[must_use]
    pub fn successor(&self, ready: Millis) -> Self {
        let failures = self.failures.successor(ready);
        let refusals = self.refusals.successor(ready);
        Self { failures, refusals, ..Self::new(ready) }
    }

    /// Counts the records up to `now`. Those before the run was ready are the retries of a start.
    pub fn add(&mut self, records: &[OutputRecord<'_>], now: Millis) {
        for record in records {
            let time = record.time.unwrap_or(now).min(now);
            if time < self.ready || record.is_detail() {
                continue;
            }
            let failed = u64::from(record.is_failure);
            self.failures.add(time, 1, failed);
            self.failures_from_start.add(time, 1, failed);
            if let Some(status) = record.status {
                self.refusals.add(time, 1, (400..500).contains(&status).into());
            }
            if let Some(start) = &mut self.start {
                *start = *start + Tally { seconds: 0, events: 1, bad: failed };
            }
        }
        for trend in [&mut self.failures, &mut self.refusals, &mut self.failures_from_start] {
            trend.advance(now);
        }

        if let Some(start) = self.start.take_if(|_| now.since(self.ready) >= START)
            && are_mostly_failures(start)
            && self.failures.rise().is_none()
        {
            self.failures_from_start.resume(self.ready);
        }
    }
}

/// Whether records show a failure by themselves, without a past to compare them with.
#[must_use]
pub fn are_mostly_failures(records: Tally) -> bool {
    records.bad >= START_FAILURES_MIN && 3 * records.bad >= 2 * records.events
}
