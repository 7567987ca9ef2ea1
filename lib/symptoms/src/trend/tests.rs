//! Seeded services with steady, rising and returning failures.
use super::*;

/// A service with random failures, from a seed.
struct Service {
    trend: Trend,
    now: u64,
    random: u64,
    /// The onsets of all rises so far, in seconds.
    onsets: Vec<u64>,
}

impl Service {
    fn new(seed: u64) -> Self {
        Self { trend: Trend::new(15, Millis(0)), now: 0, random: seed, onsets: Vec::new() }
    }

    fn below(&mut self, limit: u64) -> u64 {
        self.random = self.random.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
        (self.random >> 33) % limit
    }

    fn run(&mut self, seconds: u64, pause_millis: u64, percent: u64) -> &mut Self {
        let end = self.now + seconds * 1_000;
        while self.now < end {
            self.now += pause_millis;
            let is_bad = self.below(100) < percent;
            self.trend.add(Millis(self.now), 1, is_bad.into());
            let onset = self.trend.rise().map(|rise| rise.onset.0 / 1_000);
            self.onsets.extend(onset.filter(|onset| self.onsets.last() != Some(onset)));
        }
        self
    }
}

#[test]
fn a_steady_service_hardly_ever_has_a_rise() {
    let mut rises = 0;
    for pause in [20, 1_000, 3_000] {
        for percent in [0, 1, 5, 20, 50, 100] {
            for seed in 0..10 {
                rises += Service::new(seed).run(3_600, pause, percent).onsets.len();
            }
        }
    }
    assert!(rises <= 2, "{rises} rises in 180 hours");
}

#[test]
fn a_rise_has_its_true_onset_lasts_and_ends() {
    for (pause, before, after) in [(20, 0, 30), (20, 20, 60), (200, 2, 40), (2_000, 5, 100)] {
        for seed in 0..20 {
            let mut service = Service::new(seed);
            service.run(600, pause, before).run(3_600, pause, after);
            let is_exact = matches!(service.onsets[..], [595..=610]);
            assert!(is_exact, "{pause} {before} {after} {seed}: {:?}", service.onsets);
            assert!(service.trend.rise().is_some());
            assert!(service.run(120, pause, before).trend.rise().is_none());
        }
    }
}

#[test]
fn a_successor_is_compared_with_its_predecessor() {
    for (before, rises) in [(0, 1), (100, 0)] {
        let mut service = Service::new(1);
        service.trend = service.run(60, 2_000, before).trend.successor(Millis(60_000));
        assert_eq!(service.run(10, 2_000, 100).onsets.len(), rises);
    }
}

#[test]
fn the_failures_of_a_start_hide_no_rise() {
    for failing in [2, 12, 30] {
        let mut service = Service::new(1);
        service.run(failing, 1_000, 100).run(20, 2_000, 0).run(10, 2_000, 100);
        assert_eq!(service.onsets, [failing + 22]);
    }
}

#[test]
fn more_errors_of_a_program_that_prints_nothing_else_are_a_rise() {
    assert_eq!(Service::new(1).run(3_600, 60_000, 100).run(30, 500, 100).onsets.len(), 1);
}

#[test]
fn a_burst_that_returns_is_reported_once_and_hides_no_longer_rise() {
    let mut service = Service::new(1);
    for _ in 0..20 {
        service.run(100, 200, 0).run(8, 200, 100);
    }
    assert_eq!(service.onsets, [100]);
    assert_eq!(service.run(100, 200, 0).run(30, 200, 100).onsets, [100, 2_260]);
}

#[test]
fn a_resumed_rise_ends_when_its_share_has_halved_and_survives_jumps_of_the_clock() {
    let mut service = Service::new(1);
    service.run(1_000, 100, 80).trend.resume(Millis(7_000));
    assert!(service.run(600, 100, 80).trend.rise().is_some());
    service.now = 0;
    assert!(service.run(60, 100, 20).trend.rise().is_none());
    service.trend.advance(Millis(u64::MAX));
}
