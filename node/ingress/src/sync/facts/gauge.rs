//! Compares certificates and the counts of requests with their thresholds. Pure.
use super::request_trends::RequestTrend;
use crate::certificate::Validity;
use crate::limits::{
    EXPIRY_WARNING_MAX, EXPIRY_WARNING_PERCENT, FAILED_REQUESTS_MIN, FAILED_REQUESTS_THRESHOLDS,
    REQUEST_WINDOW,
};
use crate::requests::RequestCounts;
use api::facts::{FactKind, FactReading};
use model::revision::Millis;
use std::collections::VecDeque;

/// What the proxy knows about the Secret or the Service of a fact.
pub(super) enum Gauge {
    UnreadSecret,
    /// `validity` is `None` if the Secret has given no certificate.
    Certificate {
        host: String,
        validity: Option<Validity>,
    },
    Requests(RequestWindow),
    Trend(Box<RequestTrend>),
}

/// The requests to one Service during the last `REQUEST_WINDOW`.
pub(super) struct RequestWindow {
    opened: rt::Instant,
    /// The oldest come first.
    counts: VecDeque<(rt::Instant, RequestCounts)>,
}

impl Gauge {
    /// Counts requests to the Service of the fact.
    pub(super) fn add(&mut self, counts: RequestCounts, now: rt::Instant, wall: Millis) {
        match self {
            Self::Requests(window) => window.add(counts, now),
            Self::Trend(trend) => trend.add(counts, wall),
            Self::UnreadSecret | Self::Certificate { .. } => {}
        }
    }

    /// Returns the reading for a fact about the Secret or Service `subject`.
    pub(super) fn read(
        &mut self,
        kind: FactKind,
        subject: &str,
        now: rt::Instant,
        wall: Millis,
    ) -> FactReading {
        match self {
            Self::UnreadSecret => FactReading::Unknown,
            Self::Certificate { host, validity: Some(validity) }
                if certificate_fact(*validity, wall) == Some(kind) =>
            {
                let host = if host.is_empty() { "all hosts" } else { host };
                let verb = if kind == FactKind::CertificateExpired { "expired" } else { "expires" };
                let end = validity.end.rfc3339();
                let predicate = format!(
                    "has a certificate for {host} that {verb} at {end}, from the Secret {subject}"
                );
                FactReading::High { container: None, predicate }
            }
            Self::Certificate { .. } => FactReading::Low,
            Self::Requests(window) => window.read(subject, now, wall),
            Self::Trend(trend) => trend.read(subject, wall),
        }
    }
}

impl RequestWindow {
    pub(super) fn new(now: rt::Instant) -> Self {
        Self { opened: now, counts: VecDeque::new() }
    }

    fn add(&mut self, counts: RequestCounts, now: rt::Instant) {
        self.forget_old(now);
        self.counts.push_back((now, counts));
    }

    /// The time from which on the failures exceed their threshold most clearly.
    fn onset(&self) -> Option<rt::Instant> {
        let percent = i128::from(FAILED_REQUESTS_THRESHOLDS.begin_percent);
        let excesses = self.counts.iter().rev().scan(0, |excess, (at, counts)| {
            let all = i128::from(counts.served + counts.failed);
            *excess += 100 * i128::from(counts.failed) - percent * all;
            Some((*excess, *at))
        });
        excesses.max().map(|(_, at)| at)
    }

    fn forget_old(&mut self, now: rt::Instant) {
        self.counts.retain(|(at, _)| now.since(*at) < REQUEST_WINDOW);
    }

    fn read(&mut self, service: &str, now: rt::Instant, wall: Millis) -> FactReading {
        self.forget_old(now);
        let failed = self.counts.iter().map(|(_, counts)| counts.failed).sum();
        let total = self.counts.iter().map(|(_, counts)| counts.served + counts.failed).sum();
        let reading = FAILED_REQUESTS_THRESHOLDS.compare(failed, total, || {
            format!(
                "answered {failed} of {total} requests for the Service {service} with a server \
                 error within {} seconds",
                REQUEST_WINDOW.as_secs()
            )
        });
        match reading {
            FactReading::High { .. } if failed < FAILED_REQUESTS_MIN => FactReading::Elevated,
            FactReading::High { container, predicate } => {
                let onset = wall - now.since(self.onset().unwrap_or(now));
                FactReading::HighSince { container, predicate, onset }
            }
            // A new proxy has seen too little to end the fact of an earlier one.
            FactReading::Low if now.since(self.opened) < REQUEST_WINDOW => FactReading::Unknown,
            reading => reading,
        }
    }
}

/// Returns the fact that holds for a certificate, if one does.
fn certificate_fact(Validity { start, end }: Validity, now: Millis) -> Option<FactKind> {
    if end < now {
        return Some(FactKind::CertificateExpired);
    }
    let warning = (end.since(start) * EXPIRY_WARNING_PERCENT / 100).min(EXPIRY_WARNING_MAX);
    (end.since(now) <= warning).then_some(FactKind::CertificateExpiring)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::assert_matches;

    #[test]
    fn a_certificate_is_expiring_in_the_last_tenth_of_its_life_and_for_two_weeks_at_most() {
        let day = |number: u64| Millis(number * 86_400_000);
        for (lifetime, today, expected) in [
            (90, 80, None),
            (90, 81, Some(FactKind::CertificateExpiring)),
            (90, 91, Some(FactKind::CertificateExpired)),
            (365, 350, None),
            (365, 351, Some(FactKind::CertificateExpiring)),
        ] {
            let validity = Validity { start: day(0), end: day(lifetime) };
            assert_eq!(certificate_fact(validity, day(today)), expected, "{today} of {lifetime}");
        }
    }

    #[test]
    fn requests_fail_only_if_both_their_number_and_their_share_are_high() {
        let mut window = RequestWindow::new(rt::Instant(0));
        let mut read = |second: u64, served, failed| {
            let now = rt::Instant(second * 1_000_000_000);
            window.add(RequestCounts { served, failed, ..RequestCounts::default() }, now);
            window.read("web", now, Millis(second * 1_000))
        };
        assert_eq!(read(0, 1, 0), FactReading::Unknown);
        assert_eq!(read(30, 1_000, 20), FactReading::Low);
        assert_eq!(read(60, 0, 4), FactReading::Elevated);
        assert_matches!(read(89, 20, 1), FactReading::HighSince { onset: Millis(60_000), .. });
        assert_eq!(read(120, 0, 0), FactReading::Low);
    }
}
