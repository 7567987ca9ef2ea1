//! The jumps of the log's time, which the object `clock` of the cluster's resource lists.
//!
//! Between two jumps the time never decreases. Such a part of the log is a *range*, and its number
//! is the count of the jumps before it.
//!
//! Suppose that the clocks are set back from 12:00 to 11:00. The log then has the time 11:30 twice,
//! in range 0 and in range 1. So entries are ordered by the pair of range and time.
use crate::limits::TIME_JUMPS_KEPT;
use crate::view::View;
use model::cluster;
use model::command::Write;
use model::injected_bugs::{Bug, injected};
use model::object::Object;
use model::revision::Millis;
use serde_json::json;
use std::time::Duration;

/// The name of the object.
pub const NAME: &str = "clock";
/// Clocks that differ by more than this do not agree, and a larger change of a clock is a jump.
pub const CLOCK_TOLERANCE: Duration = Duration::from_secs(30);

/// An entry with `sets_time` moved the log's time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TimeJump {
    /// The time of the entry before the jump.
    pub from: Millis,
    /// The time of the entry that makes the jump.
    pub to: Millis,
}

/// The newest jumps, oldest first.
#[derive(Clone, Debug, Default)]
pub struct TimeJumps {
    /// All jumps, including those that are no longer listed.
    count: u64,
    jumps: Vec<TimeJump>,
}

impl TimeJumps {
    /// Reads the object `clock`.
    #[must_use]
    pub fn of(object: Option<&Object>) -> Self {
        let Some(object) = object else { return Self::default() };
        let pairs: Vec<(Millis, Millis)> =
            serde_json::from_value(object.value_at(&["jumps"])).unwrap_or_default();
        let jumps = pairs.into_iter().map(|(from, to)| TimeJump { from, to }).collect();
        Self { count: object.value_at(&["count"]).as_u64().unwrap_or(0), jumps }
    }

    /// Returns the newest jump.
    #[must_use]
    pub fn last(&self) -> Option<TimeJump> {
        self.jumps.last().copied()
    }

    /// Returns the write that adds `jump` to the list of `view`. It belongs into the entry that
    /// makes the jump.
    #[must_use]
    pub fn record(view: &View, jump: TimeJump) -> Write {
        let object = view.cluster_object(NAME);
        let Self { count, jumps } = Self::of(object);
        let kept = jumps.iter().skip((jumps.len() + 1).saturating_sub(TIME_JUMPS_KEPT));
        let pairs: Vec<_> = kept.chain([&jump]).map(|jump| (jump.from, jump.to)).collect();
        cluster::write(NAME, json!({"count": count + 1, "jumps": pairs}), object)
            .expect("a few numbers are a valid object")
    }

    /// Returns the newest range that contains `time`, or else the one that ended last before it.
    #[must_use]
    pub fn range_at(&self, time: Millis) -> u64 {
        let starts = self.jumps.iter().rev().map(|jump| jump.to).chain([Millis::EPOCH]);
        let ends =
            [Millis(u64::MAX)].into_iter().chain(self.jumps.iter().rev().map(|jump| jump.from));
        let ranges = (0..=self.count).rev().zip(starts.zip(ends));
        let begun = ranges.filter(|(_, (start, _))| *start <= time);
        begun.max_by_key(|(range, (_, end))| (time.min(*end), *range)).map_or(0, |(range, _)| range)
    }
}

/// Returns the range of the newest entry in `view`.
#[must_use]
pub fn range_of(view: &View) -> u64 {
    view.cluster_object(NAME).and_then(|object| object.value_at(&["count"]).as_u64()).unwrap_or(0)
}

impl View {
    /// Returns the time from which a timer runs whose start an object records as `start`.
    ///
    /// That is `start`, unless it lies in the future because the log's time was set back. The timer
    /// then starts anew at that moment, so it ends late by at most its own length.
    #[must_use]
    pub fn timer_start(&self, start: Millis) -> Millis {
        if start <= self.time + CLOCK_TOLERANCE {
            return start;
        }
        let TimeJumps { jumps, .. } = TimeJumps::of(self.cluster_object(NAME));
        let left_behind =
            |jump: &TimeJump| jump.to < jump.from && start <= jump.from + CLOCK_TOLERANCE;
        let Some(first) = jumps.iter().rposition(left_behind) else { return start };

        // A later jump can leave that moment behind too, as when a clock that was wrong by a year
        // is first corrected to the wrong hour.
        let counted = if injected(Bug::SecondSetBackIgnored) { 1 } else { jumps.len() };
        let moments = jumps[first..].iter().take(counted).map(|jump| jump.to);
        let earliest = moments.fold(start, Millis::min);
        model::mark!("timer-start-left-behind-twice", if earliest < jumps[first].to);
        earliest
    }
}
