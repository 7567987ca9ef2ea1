//! Tells the end of a failure from the end of the requests that met it.
use crate::records::OutputRecord;
use crate::words::shape;
use model::revision::Millis;
use std::collections::BTreeSet;
use std::time::Duration;

/// Fewer failures without a success may be those of an ordinary day.
const FAILURES_MIN: u64 = 3;

/// What a program has printed during some time.
#[derive(Debug, Default)]
pub struct OutputSummary {
    period: Duration,
    failures: u64,
    /// Whether a failure had a status.
    has_failed_request: bool,
    successes: u64,
    has_served_request: bool,
    /// The shapes of the successes.
    messages: BTreeSet<Vec<String>>,
}

impl OutputSummary {
    /// Summarizes the records from `since` until `now`. Earlier ones may be missing.
    #[must_use]
    pub fn of(records: &[OutputRecord<'_>], since: Millis, now: Millis) -> Self {
        let first = records.iter().filter_map(|record| record.time).min();
        let period = now.since(first.map_or(since, |first| first.max(since)));
        let mut summary = Self { period, ..Self::default() };
        for record in records.iter().filter(|one| one.time >= Some(since) && !one.is_detail()) {
            if record.is_failure || record.status >= Some(400) {
                summary.failures += 1;
                summary.has_failed_request |= record.status.is_some();
            } else {
                summary.successes += 1;
                summary.has_served_request |= record.status.is_some();
                summary.messages.insert(shape(record.text));
            }
        }
        summary
    }

    /// Whether it has several failures or refusals, and nothing else.
    #[must_use]
    pub fn has_only_failures(&self) -> bool {
        self.failures >= FAILURES_MIN && self.successes == 0
    }

    /// Whether this later time has work that succeeds in place of that which failed in `before`.
    /// A heartbeat goes on whether or not requests come, so it shows nothing.
    #[must_use]
    pub fn shows_recovery_from(&self, before: &Self) -> bool {
        if before.has_failed_request {
            return self.has_served_request;
        }
        let has_new_message = !self.messages.is_subset(&before.messages);
        // Half of the failures must have turned into successes. Both sides are rates.
        let expected = u128::from(2 * before.successes + before.failures) * self.period.as_millis();
        let found = u128::from(2 * self.successes) * before.period.as_millis();
        // Without printed failures, only the proxy has seen them, and only requests count.
        let has_more_work = before.failures > 0 && found >= expected;
        self.has_served_request || has_new_message || (self.successes > 0 && has_more_work)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Prints these lines in each of 30 seconds.
    fn summary(lines: &[&str]) -> OutputSummary {
        let stamps = (0..30).map(|second| Millis(second * 1_000).rfc3339());
        let all = stamps.flat_map(|at| lines.iter().map(move |line| format!("{at} {line}")));
        let all = Vec::from_iter(all);
        let records = crate::records::read(all.iter().map(String::as_str));
        OutputSummary::of(&records, Millis(0), Millis(30_000))
    }

    #[test]
    fn only_work_that_replaces_the_failures_is_a_recovery() {
        let [beat, paid, error, debug] = ["INFO tick", "INFO paid", "ERROR no basket", "DEBUG a"];
        let cases: [(&[&str], &[&str], bool); 9] = [
            (&[beat, error], &[beat], false),
            (&[beat, error], &[beat, paid], true),
            (&[paid, error], &[paid, paid], true),
            (&[error], &[], false),
            (&[error], &[debug], false),
            (&[beat], &[beat], false),
            (&["GET / 500"], &[paid], false),
            (&["GET / 404"], &["GET / 404"], false),
            (&["GET / 500"], &["GET / 200"], true),
        ];
        for (before, after, expected) in cases {
            let found = summary(after).shows_recovery_from(&summary(before));
            assert_eq!(found, expected, "{before:?} {after:?}");
        }
        assert!(summary(&[debug, error]).has_only_failures());
        assert!(!summary(&[paid, error]).has_only_failures());
    }
}
