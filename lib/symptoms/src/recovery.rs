//! Tells the end of a failure from the end of the requests that met it.
use crate::records::OutputRecord;
use crate::words::shape;
use model::revision::Millis;
use std::collections::BTreeSet;
use std::time::Duration;

/// Fewer failures without a success may be those of an ordinary day.
const FAILURES_MIN: u64 = 3;
/// How the usual paths of probes and of monitoring begin, in one of their parts.
const MONITORED: [&str; 6] = ["health", "live", "readi", "ready", "ping", "metrics"];

/// The first two parts of a request's path, without those that have digits. It is empty if the
/// format has no path.
type Route = Vec<String>;

/// What a program has printed during some time.
#[derive(Debug, Default)]
pub struct OutputSummary {
    period: Duration,
    failures: u64,
    /// The routes of the failures that had a status.
    failed_routes: BTreeSet<Route>,
    successes: u64,
    served_routes: BTreeSet<Route>,
    /// The served requests, without those of probes and monitoring.
    requests: u64,
    /// The shapes of the successes, without those requests.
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
            let route = record.status.map(|_| route_of(record.text));
            if record.is_failure || record.status >= Some(400) {
                summary.failures += 1;
                summary.failed_routes.extend(route);
                continue;
            }
            summary.successes += 1;
            if !route.as_ref().is_some_and(|route| is_monitoring(route, record.text)) {
                summary.requests += u64::from(route.is_some());
                summary.messages.insert(shape(record.text));
            }
            summary.served_routes.extend(route);
        }
        summary
    }

    /// Whether it has several failures or refusals, and nothing else.
    #[must_use]
    pub fn has_only_failures(&self) -> bool {
        self.failures >= FAILURES_MIN && self.successes == 0
    }

    /// Whether this later time has work that succeeds in place of that which failed in `before`.
    /// A heartbeat or a probe goes on whether or not requests come, so it shows nothing.
    #[must_use]
    pub fn shows_recovery_from(&self, before: &Self) -> bool {
        if !before.failed_routes.is_empty() {
            return self.served_routes.iter().any(|route| before.has_failed_at(route));
        }
        if !self.messages.is_subset(&before.messages) {
            return true;
        }
        // Both sides are rates.
        let reaches_half_of = |found: u64, earlier: u64| {
            let found = u128::from(2 * found) * before.period.as_millis();
            found > 0 && found >= u128::from(earlier) * self.period.as_millis()
        };
        if before.failures == 0 {
            // Only the proxy has seen the failure, and it sees none if the requests stop.
            return reaches_half_of(self.requests, before.requests);
        }
        // Half of the failures must have turned into successes.
        reaches_half_of(self.successes, 2 * before.successes + before.failures)
    }

    /// Whether requests like this one have failed. The second part of a path may be any name, as in
    /// `/users/ann`, so it need not have occurred.
    fn has_failed_at(&self, route: &Route) -> bool {
        let is_new = !self.served_routes.contains(route) && !is_monitoring(route, "");
        let is_similar = |failed: &Route| is_new && failed.first() == route.first();
        self.failed_routes.contains(route) || self.failed_routes.iter().any(is_similar)
    }
}

fn route_of(line: &str) -> Route {
    let mut words = line.split([' ', '"', '=', '?']);
    let path = words.find(|word| word.starts_with('/')).unwrap_or_default();
    let parts = path.split('/').skip(1).filter(|part| !part.contains(char::is_numeric));
    parts.take(2).map(str::to_owned).collect()
}

fn is_monitoring(route: &Route, line: &str) -> bool {
    let is_monitored = |part: &String| MONITORED.iter().any(|start| part.starts_with(start));
    route.iter().any(is_monitored) || line.contains("kube-probe/")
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
        let [probe, cart] = ["GET /healthz 200", "GET /cart 200"];
        let cases: [(&[&str], &[&str], bool); 18] = [
            (&[beat, error], &[beat], false),
            (&[beat, error], &[beat, paid], true),
            (&[paid, error], &[paid, paid], true),
            (&[error], &[], false),
            (&[error], &[debug], false),
            (&[beat], &[beat], false),
            (&["GET / 500"], &[paid], false),
            (&["GET / 404"], &["GET / 404"], false),
            (&["GET / 500"], &["GET / 200"], true),
            (&["GET /cart 500", probe], &[probe], false),
            (&["GET /cart 500"], &[probe], false),
            (&["GET /api/cart 500", "GET /api/up 200"], &["GET /api/up 200"], false),
            (&["GET /v1/users/ann?a=/b 500"], &["GET /v1/users/bob 200"], true),
            (&["GET /healthz 500"], &[probe], true),
            (&[error, probe], &[probe], false),
            (&[probe], &[probe], false),
            (&[probe, cart], &[probe], false),
            (&[probe, cart], &[probe, cart], true),
        ];
        for (before, after, expected) in cases {
            let found = summary(after).shows_recovery_from(&summary(before));
            assert_eq!(found, expected, "{before:?} {after:?}");
        }
        assert!(summary(&[debug, error]).has_only_failures());
        assert!(!summary(&[paid, error]).has_only_failures());
    }
}
