//! Compares the statuses and the durations of a Service's requests with their own past. Pure.
use crate::limits::{REQUEST_WINDOW, SLOW_REQUESTS_STEP_PERCENT, USUAL_DURATIONS};
use crate::requests::{DURATION_CLASSES, RequestCounts};
use api::facts::{FactKind, FactReading};
use model::revision::Millis;
use symptoms::output::REFUSALS_STEP_PERCENT;
use symptoms::trend::Trend;

/// No request below 256 ms is slow, however fast the others are.
const SLOW_CLASS_MIN: usize = 9;

/// The measurement for `RequestsRefused` or `RequestsSlow` of one Service.
pub(super) struct RequestTrend {
    kind: FactKind,
    opened: Millis,
    trend: Trend,
    /// The durations of the requests outside of rises.
    usual: [u64; DURATION_CLASSES],
}

impl RequestTrend {
    pub(super) fn new(kind: FactKind, now: Millis) -> Self {
        let is_slow = kind == FactKind::RequestsSlow;
        let step = if is_slow { SLOW_REQUESTS_STEP_PERCENT } else { REFUSALS_STEP_PERCENT };
        Self { kind, opened: now, trend: Trend::new(step, now), usual: [0; DURATION_CLASSES] }
    }

    pub(super) fn add(&mut self, counts: RequestCounts, now: Millis) {
        if self.kind == FactKind::RequestsRefused {
            return self.trend.add(now, counts.served + counts.failed, counts.refused);
        }
        let all = counts.durations.iter().sum();
        let slow = self.slow_class().map_or(0, |first| counts.durations.iter().skip(first).sum());
        self.trend.add(now, all, slow);
        // Slow requests would raise the limit before they are known to be a rise.
        if self.trend.rise().is_none() && 2 * slow <= all {
            let divisor =
                if self.usual.iter().sum::<u64>() > *USUAL_DURATIONS.end() { 2 } else { 1 };
            for (usual, new) in self.usual.iter_mut().zip(counts.durations) {
                *usual = *usual / divisor + new;
            }
        }
    }

    /// Continues the fact of another proxy. Without the usual durations, no request is slow.
    pub(super) fn resume(&mut self, onset: Millis) {
        if self.kind == FactKind::RequestsRefused && self.trend.rise().is_none() {
            self.trend.resume(onset);
        }
    }

    pub(super) fn read(&mut self, service: &str, now: Millis) -> FactReading {
        self.trend.advance(now);
        let Some(rise) = self.trend.rise() else {
            // A new proxy has seen too little to end the fact of an earlier one.
            let is_new = now.since(self.opened) < REQUEST_WINDOW;
            return if is_new { FactReading::Unknown } else { FactReading::Low };
        };
        let what = match self.slow_class() {
            Some(class) => format!("answers slower than {} ms", 1_u64 << (class - 1)),
            None => "statuses 4xx".into(),
        };
        let predicate = format!(
            "had its {what} rise from {}% to {}% of the requests for the Service {service}",
            rise.usual.percent(),
            rise.first.percent()
        );
        FactReading::HighSince { container: None, predicate, onset: rise.onset }
    }

    /// The first class that takes at least four times as long as nine of ten usual requests.
    fn slow_class(&self) -> Option<usize> {
        let all: u64 = self.usual.iter().sum();
        let mut faster = 0;
        let ninth_decile = self.usual.iter().position(|count| {
            faster += count;
            10 * faster >= 9 * all
        })?;
        (all >= *USUAL_DURATIONS.start()).then_some((ninth_decile + 3).max(SLOW_CLASS_MIN))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::requests::RequestCounter;
    use std::time::Duration;

    #[test]
    fn only_a_change_of_statuses_or_durations_is_a_fact() {
        let [slow, refused] = [FactKind::RequestsSlow, FactKind::RequestsRefused];
        for (kind, before, after, is_fact) in [
            (slow, (200, 20), (200, 2_000), true),
            (slow, (200, 2), (200, 200), false),
            (slow, (200, 2_000), (200, 3_000), false),
            (refused, (200, 20), (404, 20), true),
            (refused, (404, 20), (404, 20), false),
        ] {
            let mut trend = RequestTrend::new(kind, Millis(0));
            let counter = RequestCounter::default();
            for second in (0..200).step_by(2) {
                let (code, millis) = if second < 100 { before } else { after };
                counter.add(code, Duration::from_millis(millis));
                trend.add(counter.take().expect("one request"), Millis(second * 1_000));
            }
            let reading = trend.read("web", Millis(200_000));
            let is_high = matches!(reading, FactReading::HighSince { onset: Millis(100_000), .. });
            assert!(if is_fact { is_high } else { reading == FactReading::Low }, "{reading:?}");
        }
    }
}
