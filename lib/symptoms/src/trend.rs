//! Finds the beginning and the end of a clear rise in the share of bad events, such as failures.
//!
//! The *usual* share is that of the last minutes without a rise. A bad event begins a suspicion,
//! which lasts while the share since then stays clearly higher. It becomes a rise if it goes on for
//! some seconds, if chance would hardly give it, and if the usual time was long enough to show that
//! it is new. All arithmetic is in integers, so that each machine gets the same result.
#[cfg(test)]
mod tests;

use model::revision::Millis;
use std::collections::VecDeque;

/// Shares are in thousandths.
const WHOLE: u64 = 1_000;
/// A program that prints only errors always has a share of one. So this much time counts as one
/// good event, and more errors in the same time are a rise too.
const SECONDS_PER_EVENT: u64 = 10;
/// One failed request may print several errors, so only bad events in separate seconds count.
const BAD_SECONDS_MIN: usize = 3;
const RISE_SECONDS_MIN: u64 = 4;
/// A shorter rise is a burst. The next one must last twice as long, so that the bursts of an
/// ordinary day are reported only once.
const BURST_SECONDS_MAX: u64 = 30;
/// The longest suspicion, and the longest recovery that the end of a rise needs.
const WINDOW_SECONDS_MAX: u64 = 120;
const RECOVERY_SECONDS_MIN: u64 = 20;
/// The usual counts are halved at this age.
const USUAL_SECONDS_MAX: u64 = 1_200;
/// A successor takes an older rise as usual.
const NEW_SECONDS_MAX: u64 = 86_400;
/// A program may be ready before the servers that it calls. Its first failures are forgotten if
/// this much work without any follows within `START_SECONDS_MAX`.
const GOOD_START: Tally = Tally { seconds: 6, events: 5, bad: 0 };
const START_SECONDS_MAX: u64 = 90;

/// The events of some time.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Tally {
    /// The length of that time.
    pub seconds: u64,
    /// The good and the bad ones.
    pub events: u64,
    /// The bad ones.
    pub bad: u64,
}

/// A rise that goes on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Rise {
    /// The second in which it began.
    pub onset: Millis,
    /// The events from the onset until it was certain.
    pub first: Tally,
    /// The events with which they were compared.
    pub usual: Tally,
}

/// Follows one stream of events. Its memory and the cost of a call are bounded.
#[derive(Clone, Debug)]
pub struct Trend {
    /// The part of the usually good events that must turn bad, in thousandths.
    step: u64,
    usual: Tally,
    rise_seconds_min: u64,
    /// The second that is being counted, and its events.
    second: u64,
    open: Tally,
    /// The seconds of the suspicion, or the last ones of the rise.
    window: VecDeque<Tally>,
    rise: Option<Rise>,
    /// The events since the last bad one. `None` when the start is over.
    good_of_start: Option<Tally>,
}

impl std::ops::Add for Tally {
    type Output = Self;

    fn add(self, other: Self) -> Self {
        Self {
            seconds: self.seconds + other.seconds,
            events: self.events + other.events,
            bad: self.bad + other.bad,
        }
    }
}

impl Tally {
    /// The share of bad events in percent.
    #[must_use]
    pub fn percent(self) -> u64 {
        (100 * self.bad).checked_div(self.events).unwrap_or(0)
    }

    /// The events, with those that the time stands for, in thousandths.
    fn weight(self) -> u64 {
        WHOLE * self.events + WHOLE * self.seconds / SECONDS_PER_EVENT
    }

    fn share(self) -> u64 {
        (WHOLE * WHOLE * self.bad).checked_div(self.weight()).unwrap_or(0)
    }

    fn is_mostly_bad(self) -> bool {
        2 * self.bad >= self.events
    }
}

impl Trend {
    /// Begins without a past. A rise is one in which `step_percent` of the usually good events turn
    /// bad.
    #[must_use]
    pub fn new(step_percent: u64, start: Millis) -> Self {
        Self {
            step: step_percent * WHOLE / 100,
            usual: Tally::default(),
            rise_seconds_min: RISE_SECONDS_MIN,
            second: start.0 / 1_000,
            open: Tally::default(),
            window: VecDeque::new(),
            rise: None,
            good_of_start: Some(Tally::default()),
        }
    }

    /// Begins a stream that is expected to be like this one's usual past.
    #[must_use]
    pub fn successor(&self, start: Millis) -> Self {
        let old = self.rise.filter(|rise| self.second - rise.onset.0 / 1_000 > NEW_SECONDS_MAX);
        Self {
            step: self.step,
            usual: if old.is_some() { sum(&self.window) } else { self.usual },
            rise_seconds_min: self.rise_seconds_min,
            good_of_start: None,
            ..Self::new(0, start)
        }
    }

    /// Continues a rise that somebody else has found. Its past is unknown, so it ends when the
    /// share has halved.
    pub fn resume(&mut self, onset: Millis) {
        let onset = Millis(onset.0.min(self.second * 1_000));
        self.window.clear();
        self.rise = Some(Rise { onset, first: Tally::default(), usual: Tally::default() });
    }

    /// The rise that goes on, if there is one.
    #[must_use]
    pub fn rise(&self) -> Option<Rise> {
        self.rise
    }

    /// Counts events. Those that are older than the last call count as new ones.
    pub fn add(&mut self, time: Millis, events: u64, bad: u64) {
        self.advance(time);
        self.open.events += events;
        self.open.bad += bad;
    }

    /// Judges all seconds before `now`.
    pub fn advance(&mut self, now: Millis) {
        let now = now.0 / 1_000;
        // After this much silence nothing is left to judge.
        let judged = now.min(self.second + 2 * WINDOW_SECONDS_MAX);
        while self.second < judged {
            let closed = Tally { seconds: 1, ..std::mem::take(&mut self.open) };
            self.second += 1;
            match self.rise {
                Some(rise) => self.follow_rise(rise, closed),
                None => self.follow_suspicion(closed),
            }
        }
        // A clock that was set back must not stop the counting until the old time returns.
        if now > self.second || self.second - now > WINDOW_SECONDS_MAX {
            self.second = now;
            self.rise.iter_mut().for_each(|rise| rise.onset.0 = rise.onset.0.min(now * 1_000));
        }
    }

    fn follow_suspicion(&mut self, closed: Tally) {
        self.window.push_back(closed);
        self.follow_start(closed);
        let suspected = sum(&self.window);
        let bad_seconds = self.window.iter().filter(|second| second.bad > 0).count();
        let has_lasted = closed.bad > 0
            && bad_seconds >= BAD_SECONDS_MIN
            && suspected.seconds > self.rise_seconds_min;

        let is_usual = suspected.share() < self.share_after(self.step)
            || suspected.seconds > WINDOW_SECONDS_MAX
            || (has_lasted && !self.would_have_shown(suspected));
        if is_usual {
            self.window.clear();
            self.usual = self.usual + suspected;
            if self.usual.seconds > USUAL_SECONDS_MAX {
                let Tally { seconds, events, bad } = self.usual;
                self.usual = Tally { seconds: seconds / 2, events: events / 2, bad: bad / 2 };
            }
        } else if has_lasted && self.is_beyond_chance(suspected) {
            self.window.drain(..self.seconds_before_onset(suspected));
            let first = sum(&self.window);
            let onset = Millis(self.second.saturating_sub(first.seconds) * 1_000);
            self.rise = Some(Rise { onset, first, usual: self.usual });
        }
    }

    fn follow_start(&mut self, closed: Tally) {
        let Some(good) = self.good_of_start.take() else { return };
        let good = if closed.bad == 0 { good + closed } else { Tally::default() };
        let all = self.usual + sum(&self.window);
        if good.seconds < GOOD_START.seconds || good.events < GOOD_START.events {
            self.good_of_start = (all.seconds < START_SECONDS_MAX).then_some(good);
        } else if all.bad > 1 && 4 * all.bad >= 3 * (all.events - good.events) {
            self.usual = good;
            self.window.clear();
        }
    }

    fn follow_rise(&mut self, mut rise: Rise, closed: Tally) {
        // Rare requests need a longer recovery.
        let pause = rise.first.seconds.checked_div(rise.first.bad).unwrap_or(0);
        let recovery = (3 * pause).clamp(RECOVERY_SECONDS_MIN, WINDOW_SECONDS_MAX);
        self.window.push_back(closed);
        if (self.window.len() as u64) < recovery {
            return;
        }
        self.window.drain(..self.window.len() - recovery as usize);
        let last = sum(&self.window);
        if rise.first == Tally::default() {
            rise.first = last;
            self.rise = Some(rise);
        }

        let is_resumed = rise.usual == Tally::default();
        let end = if is_resumed { rise.first.share() / 2 } else { self.share_after(self.step / 3) };
        if last.share() <= end {
            let lasted = (self.second - rise.onset.0 / 1_000).saturating_sub(recovery);
            if lasted < BURST_SECONDS_MAX {
                self.rise_seconds_min = self.rise_seconds_min.max(2 * lasted);
            }
            self.window.clear();
            self.rise = None;
        }
    }

    /// Idle time says nothing about the share of a program that also prints good events.
    fn usual_share(&self) -> u64 {
        let Tally { events, bad, .. } = self.usual;
        if self.usual.is_mostly_bad() { self.usual.share() } else { WHOLE * bad / events }
    }

    /// The share if this part of the usually good events turns bad.
    fn share_after(&self, step: u64) -> u64 {
        let usual = self.usual_share();
        usual + step * (WHOLE - usual) / WHOLE
    }

    /// Whether the usual time would have had clearly more bad events, had it been like `suspected`.
    fn would_have_shown(&self, suspected: Tally) -> bool {
        let by_events = self.usual.events * suspected.bad / suspected.events;
        // Traffic that begins brings its usual errors, so silence counts only against pure errors.
        let by_time = self.usual.seconds * suspected.bad / suspected.seconds;
        // A smaller rise is likelier to be chance, so it needs more standard deviations.
        let (expected, deviations) =
            if suspected.is_mostly_bad() { (by_events.max(by_time), 2) } else { (by_events, 3) };
        let lacking = expected.saturating_sub(self.usual.bad);
        self.usual.seconds > RISE_SECONDS_MIN
            && lacking > 0
            && lacking.saturating_mul(lacking) >= deviations * deviations * expected
    }

    /// The square root of a count varies by a half, whatever its mean is. So this asks for four
    /// standard deviations, and for three events where none is usual.
    fn is_beyond_chance(&self, suspected: Tally) -> bool {
        let expected = suspected.weight() * self.usual_share();
        let margin = if expected == 0 { 1_700 } else { 2_000 };
        (WHOLE * WHOLE * suspected.bad).isqrt() >= expected.isqrt() + margin
    }

    /// An ordinary error may have begun the suspicion. The onset is where the rest is most clearly
    /// bad. It errs towards a later time, because a cause must not seem to follow its effect.
    fn seconds_before_onset(&self, suspected: Tally) -> usize {
        let share = (self.usual_share() + 3 * suspected.share()) / 4;
        let mut rest = Tally::default();
        let scores = self.window.iter().enumerate().rev().map(|(index, second)| {
            rest = rest + *second;
            ((WHOLE * WHOLE * rest.bad).saturating_sub(share * rest.weight()), index)
        });
        scores.max().map_or(0, |(_, index)| index)
    }
}

fn sum(seconds: &VecDeque<Tally>) -> Tally {
    seconds.iter().fold(Tally::default(), |sum, second| sum + *second)
}
